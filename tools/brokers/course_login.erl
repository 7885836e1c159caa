%% An authentication backend that accepts the login of the course's programs: user, with the
%% password pass. node.py and docker-compose.yml compile it and call enable/0 before a broker boots.
%%
%% The login is no account. Nothing is written to the broker's data, so nothing has to be removed
%% before that data serves a class, and a broker that starts without this module refuses it.
%% https://www.rabbitmq.com/docs/access-control#backends
-module(course_login).

-export([enable/0]).
-export([user_login_authentication/2, check_vhost_access/3, check_resource_access/4,
         check_topic_access/4, state_can_expire/0, expiry_timestamp/1]).

%% As it boots, RabbitMQ 4 drops the backends that no plugin provides. Its ports open later.
enable() ->
    spawn(fun Wait() ->
        case catch rabbit_boot_state:get() of
            State when State =:= core_started; State =:= ready ->
                {ok, Backends} = application:get_env(rabbit, auth_backends),
                application:set_env(rabbit, auth_backends, [?MODULE | Backends]);
            _ ->
                timer:sleep(10),
                Wait()
        end
    end).

user_login_authentication(Name, Properties) ->
    IsAccepted =
        Name =:= <<"user">>
        andalso proplists:get_value(password, Properties) =:= <<"pass">>
        andalso rabbit_auth_backend_internal:lookup_user(Name) =:= {error, not_found}
        andalso has_no_chosen_password()
        andalso is_personal(),
    case IsAccepted of
        %% The management tag opens the management UI, and gives no right to administer.
        true -> {ok, {auth_user, Name, [management], fun() -> none end}};
        false -> {refused, "not the course's login", []}
    end.

%% Somebody who has chosen a password wants to keep others out, and may have published the ports,
%% which a container cannot see.
has_no_chosen_password() ->
    Default = [{password, <<"guest">>}],
    case rabbit_auth_backend_internal:user_login_authentication(<<"guest">>, Default) of
        {ok, _} -> true;
        _ -> has_password_from_kit(rabbit_auth_backend_internal:lookup_user(<<"guest">>))
    end.

%% tools/classroom/access.py stores the hash of the password that it gives guest for a class.
has_password_from_kit({ok, Guest}) ->
    Hash = base64:encode(internal_user:get_password_hash(Guest)),
    Hash =:= rabbit_runtime_parameters:value_global(kit_guest_password_hash);
has_password_from_kit(_) ->
    false.

%% class_listener.erl and docker-compose.classroom.yml set the variable before a port opens to the
%% class. The virtual host exists from the creation of a class to its deletion.
is_personal() ->
    os:getenv("KIT_SERVES_CLASS") =:= false andalso not rabbit_vhost:exists(<<"clase">>).

check_vhost_access(_User, Vhost, _Context) -> Vhost =:= <<"/">> andalso is_personal().

check_resource_access(_User, _Resource, _Permission, _Context) -> is_personal().

check_topic_access(_User, _Resource, _Permission, _Context) -> is_personal().

state_can_expire() -> false.

expiry_timestamp(_User) -> never.
