# Un clúster de tres nodos para la clase:
#   docker compose -f docker-compose.cluster.yml up -d --wait
# Necesita Docker Compose 2.23.1 o más nuevo, por «content»: mira docker compose version.
# No puede estar en marcha a la vez que docker-compose.yml: usan los mismos puertos.
name: ecomarket-cluster

x-nodo: &nodo
  image: rabbitmq:4.3-management
  environment:
    KIT_USER: ${RABBITMQ_USER:-guest}
    KIT_PASSWORD: ${RABBITMQ_PASSWORD:-guest}
    # guest entra también desde fuera del contenedor: de ahí llegan los scripts. Lo que cuenta la página de
    # gestión, y setup_queues.py con ella, tiene un segundo como mucho, en vez de cinco.
    # Se permiten las colas que no son durables.
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: >-
      -rabbit loopback_users [] -rabbit collect_statistics_interval 1000 -rabbit quorum_tick_interval 1000
      -rabbit permit_deprecated_features #{transient_nonexcl_queues=>true}
    # La clave con la que los nodos, y rabbitmqctl, se reconocen. Sus puertos (4369 y 25672) no se publican.
    RABBITMQ_ERLANG_COOKIE: ecomarket-cluster
  configs:
    - source: cluster
      target: /etc/rabbitmq/conf.d/20-cluster.conf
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
  # Compose convierte cada $$ en un $.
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
      exec docker-entrypoint.sh rabbitmq-server

services:
  rabbitmq1:
    <<: *nodo
    # El nombre del nodo sale del nombre de host, y bajo él están sus datos.
    hostname: rabbitmq1
    ports:
      # Solo este equipo: lo que Docker publica se salta el cortafuegos ufw.
      - "127.0.0.1:5672:5672"
      - "127.0.0.1:15672:15672"
    volumes:
      - rabbitmq1-data:/var/lib/rabbitmq
  rabbitmq2:
    <<: *nodo
    hostname: rabbitmq2
    ports:
      - "127.0.0.1:5673:5672"
    volumes:
      - rabbitmq2-data:/var/lib/rabbitmq
  rabbitmq3:
    <<: *nodo
    hostname: rabbitmq3
    ports:
      - "127.0.0.1:5674:5672"
    volumes:
      - rabbitmq3-data:/var/lib/rabbitmq

configs:
  cluster:
    # La primera vez cada nodo busca a los otros dos; después, el clúster está en sus datos.
    content: |
      cluster_formation.peer_discovery_backend = classic_config
      cluster_formation.classic_config.nodes.1 = rabbit@rabbitmq1
      cluster_formation.classic_config.nodes.2 = rabbit@rabbitmq2
      cluster_formation.classic_config.nodes.3 = rabbit@rabbitmq3

volumes:
  rabbitmq1-data:
  rabbitmq2-data:
  rabbitmq3-data:
