%% Lets the computers of a classroom reach a node that otherwise listens on 127.0.0.1 only: it also
%% listens on Host, for AMQP and for the management pages, and on no other address. With `none` as
%% Host, nobody reaches it any more. tools/classroom/own_node.py calls this, in a node that runs and
%% at each start of one.
%%
%% Administrator may connect from this computer only, as guest. Behind the board, the node listens on
%% another port than Port until that has left: there, too (tools/brokers/port_keeper.erl).
fun(Host, Port, ManagementPort, Administrator, MaxMessageBytes) ->
    Local = {127, 0, 0, 1},
    Pages = fun(Address) -> {classroom_pages, Address, ManagementPort} end,
    Close =
        fun(Address, Opened) ->
            catch rabbit_networking:stop_tcp_listener({inet:ntoa(Address), Opened}),
            catch ranch:stop_listener(Pages(Address))
        end,
    Open =
        fun(Listeners, Now) ->
            [More | _] = [Options || #{protocol := cowboy_clear, protocol_options := Options}
                                         <- maps:values(Listeners)],
            case {rabbit_networking:start_tcp_listener({inet:ntoa(Host), Now}, 10),
                  ranch:start_listener(Pages(Host), ranch_tcp,
                                       #{socket_opts => [{ip, Host}, {port, ManagementPort}]},
                                       cowboy_clear, More)} of
                {ok, {ok, _}} -> ok;
                Failed -> Close(Host, Now), Failed
            end
        end,
    Change =
        fun() ->
            Listeners = ranch:info(),
            [Now | _] = [Found || {acceptor, Address, Found} = Listener <- maps:keys(Listeners),
                                  Address =:= Local, Found =/= ManagementPort,
                                  ranch:get_status(Listener) =:= running],
            Others = [{Address, Found} || {acceptor, Address, Found} <- maps:keys(Listeners),
                                          Address =/= Local, lists:member(Found, [Now, Port])],
            [Close(Address, Found) || {Address, Found} <- Others, Address =/= Host],
            application:set_env(rabbit, loopback_users,
                                [<<"guest">>, unicode:characters_to_binary(Administrator)]),
            application:set_env(rabbit, max_message_size, MaxMessageBytes),
            persistent_term:put(max_message_size, MaxMessageBytes),
            case lists:member(Host, [none, Local]) orelse lists:member({Host, Now}, Others) of
                true -> ok;
                false -> Open(Listeners, Now)
            end
        end,
    ok = rabbit:await_startup(),
    %% One call after the other: that of a start may still be under way.
    global:trans({classroom_port, self()}, Change, [node()])
end.
