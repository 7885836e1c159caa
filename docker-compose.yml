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
      RABBITMQ_DEFAULT_USER: ${RABBITMQ_USER:-guest}
      RABBITMQ_DEFAULT_PASS: ${RABBITMQ_PASSWORD:-guest}
      # guest entra también desde fuera del contenedor: de ahí llegan los scripts. Lo que cuenta la página de
      # gestión, y setup_queues.py con ella, tiene un segundo como mucho, en vez de cinco.
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: >-
        -rabbit loopback_users [] -rabbit collect_statistics_interval 1000 -rabbit quorum_tick_interval 1000
      # Acepta también el usuario del curso, user con la contraseña pass (docs/estudiantes/instalar.md#el-usuario-del-curso).
      # Solo el servidor tiene la opción -rabbit: rabbitmqctl no carga nada.
      ERL_AFLAGS: >-
        -eval 'catch begin {ok, _} = init:get_argument(rabbit),
        {ok, Module, Code} = compile:file("/kit/course_login.erl", [binary]),
        code:load_binary(Module, "", Code), Module:enable() end'
    ports:
      # Solo este equipo: lo que Docker publica se salta el cortafuegos ufw. Mientras kit.py board está en el
      # puerto 5672, el broker tiene otro.
      - "127.0.0.1:${KIT_BROKER_PORT:-5672}:5672"
      - "127.0.0.1:15672:15672"
    volumes:
      - rabbitmq-data:/var/lib/rabbitmq
      - ./tools/brokers:/kit:ro
    ulimits:
      # Cada conexión y cada cola ocupan archivos, y los 1024 que Docker puede dar no bastan para una clase grande.
      nofile: 10240
    healthcheck:
      # Se ejecuta como root, así que espera a que el servidor cree su cookie de Erlang: si la creara
      # rabbitmq-diagnostics, el servidor no podría leerla (docs/facts.md, broker 42).
      # No vale check_local_alarms: en 4.3 ya no comprueba nada (docs/facts.md, broker 34).
      test: test -s ~/.erlang.cookie && rabbitmq-diagnostics -q check_port_connectivity && rabbitmq-diagnostics -q check_alarms
      interval: 10s
      timeout: 30s
      retries: 12
      start_period: 30s
    restart: unless-stopped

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
    image: axllent/mailpit:v1.31.3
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
