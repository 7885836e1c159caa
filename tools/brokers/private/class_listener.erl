%% Make a node that listens on 127.0.0.1 also listen on Host, for AMQP and for the management UI.
%% Listeners at any other address are closed, so `none` as Host closes the class. Calling it twice
%% is harmless. class_listener.py evaluates this in a running node.
%%
%% LocalUsers may connect from this computer only. While the board has Port, the new listener
%% uses the node's inner port (see port_keeper.erl).
fun(Host, Port, ManagementPort, LocalUsers, MaxMessageBytes) ->
    Local = {127, 0, 0, 1},
    ManagementRef = fun(Address) -> {classroom_pages, Address, ManagementPort} end,
    Close =
        fun(Address, Opened) ->
            catch rabbit_networking:stop_tcp_listener({inet:ntoa(Address), Opened}),
            catch ranch:stop_listener(ManagementRef(Address))
        end,
    Open =
        fun(Listeners, Current) ->
            [HttpOptions | _] = [Options || #{protocol := cowboy_clear, protocol_options := Options}
                                                <- maps:values(Listeners)],
            case {rabbit_networking:start_tcp_listener({inet:ntoa(Host), Current}, 10),
                  ranch:start_listener(ManagementRef(Host), ranch_tcp,
                                       #{socket_opts => [{ip, Host}, {port, ManagementPort}]},
                                       cowboy_clear, HttpOptions)} of
                {ok, {ok, _}} -> ok;
                Failed -> Close(Host, Current), Failed
            end
        end,
    Change =
        fun() ->
            Listeners = ranch:info(),
            [Current | _] = [Found || {acceptor, Address, Found} = Listener <- maps:keys(Listeners),
                                      Address =:= Local, Found =/= ManagementPort,
                                      ranch:get_status(Listener) =:= running],
            Others = [{Address, Found} || {acceptor, Address, Found} <- maps:keys(Listeners),
                                          Address =/= Local, lists:member(Found, [Current, Port])],
            [Close(Address, Found) || {Address, Found} <- Others, Address =/= Host],
            application:set_env(rabbit, loopback_users,
                                [unicode:characters_to_binary(User) || User <- LocalUsers]),
            application:set_env(rabbit, max_message_size, MaxMessageBytes),
            persistent_term:put(max_message_size, MaxMessageBytes),
            case lists:member(Host, [none, Local]) orelse lists:member({Host, Current}, Others) of
                true -> ok;
                false -> Open(Listeners, Current)
            end
        end,
    ok = rabbit:await_startup(),
    %% Take a lock, because port_keeper.erl may be changing the listeners.
    global:trans({classroom_port, self()}, Change, [node()])
end.
