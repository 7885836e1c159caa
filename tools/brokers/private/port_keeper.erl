%% Release a node's public port to the board, and reclaim it as soon as it is free again, even if
%% the board was killed. node_ports.py evaluates this in a running node or while one starts.
%%
%% Public is the port that programs use. Inner is where the node listens in the meantime. Marker is
%% a file that is deleted once the port is reclaimed. If the node also listens at the address of a
%% class (class_listener.erl), that listener moves too.
fun(Public, Inner, Marker) ->
    Local = {127, 0, 0, 1},
    ClassAddresses =
        fun(Port) ->
            [Address || {acceptor, Address, Found} = Listener <- maps:keys(ranch:info()),
                        Found =:= Port, Address =/= Local,
                        ranch:get_status(Listener) =:= running]
        end,
    Open =
        fun(Address, Port) ->
            case maps:is_key({acceptor, Address, Port}, ranch:info()) of
                true -> ranch:resume_listener({acceptor, Address, Port});
                false -> rabbit_networking:start_tcp_listener({inet:ntoa(Address), Port}, 10)
            end
        end,
    %% Suspending a listener leaves its connections open.
    Close = fun(Address, Port) -> catch ranch:suspend_listener({acceptor, Address, Port}) end,
    %% Check before opening, because RabbitMQ logs a long report for a port that is in use. On
    %% Windows, reuseaddr would let two programs listen on one port.
    IsFree =
        fun(Address, Port) ->
            Reuse = [{reuseaddr, true} || element(1, os:type()) =/= win32],
            case gen_tcp:listen(Port, [{ip, Address} | Reuse]) of
                {ok, Socket} -> gen_tcp:close(Socket) =:= ok;
                {error, _} -> false
            end
        end,
    Move =
        fun(Address, From, To) ->
            Moved = IsFree(Address, To) andalso (catch Open(Address, To)) =:= ok,
            [Close(Address, From) || Moved],
            Moved
        end,
    MoveAll =
        fun() ->
            case Move(Local, Inner, Public) of
                true ->
                    [begin
                         timer:sleep(200),  % let the board close this listener too
                         Move(Address, Inner, Public)
                     end || Address <- ClassAddresses(Inner)],
                    file:delete(Marker);
                false ->
                    again
            end
        end,
    Reclaim =
        fun Again() ->
            %% Share a lock with class_listener.erl, which reads the current port of Local.
            case global:trans({classroom_port, self()}, MoveAll, [node()]) of
                again ->
                    timer:sleep(200),
                    Again();
                _ ->
                    done
            end
        end,
    ok = Open(Local, Inner),
    Close(Local, Public),
    [Move(Address, Public, Inner) || Address <- ClassAddresses(Public)],
    case whereis(kit_public_port) of
        undefined ->
            register(kit_public_port, spawn(fun() ->
                timer:sleep(2000),  % give the board time to bind the port
                Reclaim()
            end));
        _ ->
            true  % the process of an earlier call is still trying
    end
end.
