%% Leaves the public port of a node to another program, the board, and takes it back when that has
%% gone, in whatever way. tools/brokers/node.py calls this, in a node that runs and at the start of one.
%%
%% Public is where the programs look for the broker; Inner, where the node listens meanwhile. Mark is
%% a file that exists until the node has its public port again. The same is done at the address of a
%% classroom, if there is one (tools/classroom/room_port.erl).
fun(Public, Inner, Mark) ->
    Local = {127, 0, 0, 1},
    Rooms =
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
    %% The connections that it has accepted stay open.
    Close = fun(Address, Port) -> catch ranch:suspend_listener({acceptor, Address, Port}) end,
    %% Asked first, as RabbitMQ writes a page into its log for a port that is taken. On Windows,
    %% reuseaddr lets two programs listen on one port.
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
                         timer:sleep(200),  % until the other program has closed all
                         Move(Address, Inner, Public)
                     end || Address <- Rooms(Inner)],
                    file:delete(Mark);
                false ->
                    again
            end
        end,
    TakeBack =
        fun Again() ->
            %% Not while room_port.erl opens one: it goes by the port of Local.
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
    [Move(Address, Public, Inner) || Address <- Rooms(Public)],
    case whereis(kit_public_port) of
        undefined ->
            register(kit_public_port, spawn(fun() ->
                timer:sleep(2000),  % so long the other program has to take the port
                TakeBack()
            end));
        _ ->
            true  % of an earlier call: it goes on trying
    end
end.
