# RabbitMQ para la clase:             docker compose up -d --wait
# Con el servicio y los consumidores: docker compose --profile services up --build
services:
  rabbitmq:
    # 4.3.0 a 4.3.4 tienen fallos de recuperación; esta etiqueta es la última 4.3 al descargarla
    # (docker compose pull la renueva).
    image: rabbitmq:4.3-management
    # El nodo guarda sus datos bajo el nombre de host: con otro nombre no los encontraría.
    hostname: rabbitmq
    environment:
      KIT_USER: ${RABBITMQ_USER:-guest}
      KIT_PASSWORD: ${RABBITMQ_PASSWORD:-guest}
      # guest entra también desde fuera del contenedor: de ahí llegan los scripts. Las cifras de la página de
      # gestión se renuevan cada segundo, en vez de cada cinco. Se permiten las colas que no son durables.
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: >-
        -rabbit loopback_users []
        -rabbit collect_statistics_interval 1000 -rabbit quorum_tick_interval 1000
        -rabbit permit_deprecated_features #{transient_nonexcl_queues=>true}
    ports:
      # Solo este equipo: lo que Docker publica se salta el cortafuegos ufw. Mientras kit.py board está en el
      # puerto 5672, el broker tiene otro.
      - "127.0.0.1:${KIT_BROKER_PORT:-5672}:5672"
      - "127.0.0.1:15672:15672"
    volumes:
      - rabbitmq-data:/var/lib/rabbitmq
    ulimits:
      # Cada conexión y cada cola ocupan archivos, y los 1024 que Docker puede dar no bastan para una clase grande.
      nofile: 10240
    healthcheck:
      # El broker está sano cuando sus cuentas están listas, sus puertos contestan y no tiene alarmas.
      # No vale check_local_alarms: en 4.3 ya no comprueba nada (docs/facts.md, broker 34).
      test: test -e /tmp/cuentas-listas && rabbitmq-diagnostics -q check_port_connectivity && rabbitmq-diagnostics -q check_alarms
      interval: 10s
      timeout: 30s
      retries: 12
      start_period: 30s
    restart: unless-stopped
    # Arranca RabbitMQ y prepara con rabbitmqctl las dos cuentas del curso. Compose convierte cada $$ en un $.
    command:
      - bash
      - -c
      - |
        # RabbitMQ lee RABBITMQ_DEFAULT_PASS como Latin-1, así que recibe la cuenta byte a byte, en un archivo que el
        # script de entrada de la imagen pone a su nombre (docs/facts.md, broker 56).
        bytes() { printf %s "$$1" | od -An -v -tu1 | xargs | tr ' ' ,; }
        (umask 077; echo "[{rabbit, [{default_user, <<$$(bytes "$$KIT_USER")>>},
          {default_pass, <<$$(bytes "$$KIT_PASSWORD")>>}]}]." >~/cuenta.config) || exit
        export RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="$$RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS -config $$HOME/cuenta.config"
        unset KIT_USER KIT_PASSWORD
        # rabbitmqctl sale con código 65 si la contraseña es otra. Cualquier otro fallo termina este intento.
        acepta() {
          rabbitmqctl authenticate_user "$$1" "$$2" &>/dev/null
          case $$? in 0) return 0 ;; 65) return 1 ;; *) exit ;; esac
        }
        # Todos conocen esas contraseñas, así que no valen en el broker de una clase ni en uno que has protegido.
        admite_las_cuentas() {
          if test -n "$$KIT_SERVES_CLASS" || grep -qx clase <<<"$$vhosts"; then return 1; fi
          if acepta guest guest; then return 0; fi
          # No cuenta como tuya la contraseña que el kit le dio a guest para una clase.
          parametros=$$(rabbitmqctl list_global_parameters) || exit
          definiciones=$$(rabbitmqctl export_definitions -) || exit
          del_kit=$$(grep ^kit_guest_password_hash <<<"$$parametros" | cut -f2)
          test -n "$$del_kit" && grep -qF "\"password_hash\":$$del_kit" <<<"$$definiciones"
        }
        crear() {
          if ! grep -q "^$$1[[:space:]]" <<<"$$usuarios"; then
            printf '{"users": [{"name": "%s", "password": "%s", "tags": ["management", "kit"]}],
              "permissions": [{"user": "%s", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}]}' \
              "$$1" "$$2" "$$1" >/tmp/cuenta.json
            rabbitmqctl import_definitions /tmp/cuenta.json || exit
          fi
        }
        # Solo se borra una cuenta que tiene la etiqueta kit y conserva su contraseña.
        borrar() {
          if grep -q "^$$1[[:space:]].*[[ ]kit[],]" <<<"$$usuarios" && acepta "$$1" "$$2"; then
            rabbitmqctl delete_user "$$1" || exit
          fi
        }
        preparar_cuentas() {
          # Si rabbitmqctl creara la cookie de Erlang, el servidor no podría leerla (docs/facts.md, broker 42).
          test -s ~/.erlang.cookie && rabbitmqctl await_startup &>/dev/null || exit
          usuarios=$$(rabbitmqctl list_users --silent) || exit
          vhosts=$$(rabbitmqctl list_vhosts --silent) || exit
          if admite_las_cuentas; then accion=crear; else accion=borrar; fi
          $$accion user pass
          $$accion ecomarket_user ecomarket_password
          touch /tmp/cuentas-listas
        }
        rm -f /tmp/cuentas-listas
        # Cada intento va entre paréntesis, así que exit termina solo ese intento.
        until test -e /tmp/cuentas-listas; do (umask 077; preparar_cuentas) || sleep 2; done &
        exec docker-entrypoint.sh rabbitmq-server

  # Los consumidores y el servicio de usuarios, hechos con el Dockerfile. Los demás copian lo que tiene el primero.
  email: &script
    command: python email_consumer_simple.py
    profiles: [services]
    build: .
    environment:
      RABBITMQ_HOST: rabbitmq
      RABBITMQ_USER: ${RABBITMQ_USER:-guest}
      RABBITMQ_PASSWORD: ${RABBITMQ_PASSWORD:-guest}
      RETRY_DELAYS: ${RETRY_DELAYS:-}
      QUEUE_TYPE: ${QUEUE_TYPE:-}
      EVENT_FORMAT: ${EVENT_FORMAT:-}
      # La zona horaria, como America/Mexico_City: decide en qué día cuenta un evento. Sin ella, es UTC.
      TZ: ${TZ:-}
    volumes:
      - state:/state
    depends_on:
      rabbitmq:
        condition: service_healthy
    healthcheck:
      # Un consumidor está sano si tiene una conexión abierta (01) con el puerto 5672 (1628, en hexadecimal).
      test: grep -qs ':1628 01 ' /proc/net/tcp /proc/net/tcp6
      interval: 5s
    restart: unless-stopped

  loyalty:
    <<: *script
    command: python loyalty_consumer_simple.py

  analytics:
    <<: *script
    command: python analytics_consumer.py

  users:
    <<: *script
    command: python users_service.py --host 0.0.0.0
    ports:
      - "127.0.0.1:8000:8000"
    healthcheck:
      # El servicio está sano si contesta, también sin broker.
      test: no_proxy='*' python -c "from urllib.request import urlopen; urlopen('http://127.0.0.1:8000/health')"
      interval: 5s

  # Un servidor de correo que no envía nada y lo enseña todo en http://localhost:8025
  #   docker compose --profile mailpit up -d --wait    y en .env  SMTP_URL=smtp://127.0.0.1:1025
  mailpit:
    image: axllent/mailpit:v1.35.2
    profiles: [mailpit]
    environment:
      MP_SMTP_DISABLE_RDNS: "1"
    ports:
      - "127.0.0.1:1025:1025"
      - "127.0.0.1:8025:8025"
    restart: unless-stopped

volumes:
  rabbitmq-data:
  state:
