%% Keep the message counts of quorum queues up to date on RabbitMQ 3. node_setup.py evaluates this while
%% a node starts.
%%
%% A quorum queue reports its counts at each tick, so the kit shortens quorum_tick_interval. On 3.10,
%% however, a new queue crashes if its first tick comes before its first write has reached the disk
%% (docs/facts.md, broker 37). This restores the default interval, and sends the extra ticks only to
%% the queues that have applied an entry of their log.
fun(IntervalMs) ->
    Tick =
        fun(Queue) ->
            {Name, _LeaderNode} = amqqueue:get_pid(Queue),
            %% Any query will do: only the position in the log that comes with it is used.
            case ra:local_query({Name, node()}, fun erlang:is_tuple/1, IntervalMs) of
                {ok, {{LastApplied, _Term}, _}, _} when LastApplied > 0 -> Name ! tick_timeout;
                _ -> not_ready
            end
        end,
    %% Each queue gets a process, so that one that does not answer delays no other.
    TickAll =
        fun() ->
            [spawn(fun() -> catch Tick(Queue) end)
             || Queue <- rabbit_amqqueue:list_local_quorum_queues()]
        end,
    Repeat =
        fun Again() ->
            timer:sleep(IntervalMs),
            catch TickAll(),  % it fails while the node starts or stops
            Again()
        end,
    case application:get_key(rabbit, vsn) of
        {ok, "3." ++ _} ->
            application:unset_env(rabbit, quorum_tick_interval),
            Repeat();
        _ ->
            not_needed
    end
end.
