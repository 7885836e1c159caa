%% Keep one deleted queue from stopping all retries. node_setup.py evaluates this before a node boots, so
%% that it is in effect when the first client connects.
%%
%% Each queue with at-least-once dead-lettering has a worker that moves its messages. A worker can
%% crash while its queue is being deleted. It is restarted, finds no queue, and crashes again, until
%% the supervisor stops for good, with all workers of the node (docs/facts.md, broker 38). This
%% tells the supervisor not to restart workers. After a crash, the queues that still exist start
%% their own.
fun() ->
    Supervisor = rabbit_fifo_dlx_sup,
    %% The supervisor's state is private, so search it for the restart type of its children.
    WithoutRestarts =
        fun Replace(permanent) -> temporary;  % RabbitMQ 3.10
            Replace(transient) -> temporary;  % RabbitMQ 4
            Replace(Tuple) when is_tuple(Tuple) ->
                list_to_tuple(lists:map(Replace, tuple_to_list(Tuple)));
            Replace(Map) when is_map(Map) -> maps:map(fun(_, Value) -> Replace(Value) end, Map);
            Replace(Other) -> Other
        end,
    %% A queue ignores this command if it has a worker or needs none.
    EnsureWorker =
        fun(Queue) ->
            {Name, _LeaderNode} = amqqueue:get_pid(Queue),
            Server = {Name, node()},
            %% A queue that has not yet applied an entry of its log would crash on the command.
            case ra:local_query(Server, fun erlang:is_tuple/1) of
                {ok, {{LastApplied, _Term}, _}, _} when LastApplied > 0 ->
                    ra:cast_aux_command(Server, {dlx, setup});
                _ ->
                    not_ready
            end
        end,
    Keeper = self(),
    ReportCrash =
        fun(State, {in, {'EXIT', _Worker, {shutdown, _Why}}}, _) -> State;
           (State, {in, {'EXIT', _Worker, _Reason}}, _) -> Keeper ! crashed, State;
           (State, _OtherEvent, _) -> State
        end,
    Flush = fun Again() -> receive crashed -> Again() after 0 -> ok end end,
    ReplaceWorkers =
        fun Again(Monitor) ->
            receive
                crashed ->
                    timer:sleep(1000),  % for the deletion to end, if one caused the crash
                    Flush(),
                    [catch EnsureWorker(Queue)
                     || Queue <- rabbit_amqqueue:list_local_quorum_queues()],
                    Again(Monitor);
                {'DOWN', Monitor, _, _, _} ->
                    stopped
            end
        end,
    Protect =
        fun() ->
            sys:replace_state(Supervisor, WithoutRestarts),
            sys:install(Supervisor, {ReportCrash, no_state}),
            ReplaceWorkers(monitor(process, Supervisor))
        end,
    %% The supervisor appears during the boot, and again after each `rabbitmqctl start_app`.
    Repeat =
        fun Again() ->
            timer:sleep(20),
            case application:get_key(rabbit, vsn) of
                undefined -> Again();  % RabbitMQ is not loaded yet
                {ok, "3.9." ++ _} -> has_no_workers;
                {ok, _LaterVersion} -> catch Protect(), Again()
            end
        end,
    Repeat()
end.
