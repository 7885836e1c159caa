%% Make a node start sooner on Erlang 24 and 25. node_setup.py evaluates this before a node boots.
%%
%% RabbitMQ loads all 1,100 modules of its applications as it starts, one after the other. For each
%% one, these versions search 90 folders and copy the table of all exported functions
%% (docs/facts.md, broker 44). This loads the same modules, an application at a time.
fun() ->
    %% RabbitMQ starts epmd through another Erlang, which would inherit the flag that runs this.
    os:unsetenv("ERL_AFLAGS"),
    Load =
        fun Again(Application, Loaded) ->
            case lists:member(Application, Loaded) of
                true ->
                    Loaded;
                false ->
                    Folder = filename:join(code:lib_dir(Application), "ebin"),
                    {ok, [{application, _, Keys}]} =
                        file:consult(filename:join(Folder, [Application, ".app"])),
                    code:add_patha(Folder),  % so that the search ends at the first folder
                    code:ensure_modules_loaded(proplists:get_value(modules, Keys)),
                    Needed = proplists:get_value(applications, Keys, []),
                    lists:foldl(Again, [Application | Loaded], Needed)
            end
        end,
    case list_to_integer(erlang:system_info(otp_release)) =< 25 of
        true ->
            Path = code:get_path(),
            %% After a failure, RabbitMQ loads what is missing.
            Result = (catch lists:foldl(Load, [], [rabbit, rabbitmq_management])),
            code:set_path(Path),
            Result;
        false ->
            not_needed
    end
end.
