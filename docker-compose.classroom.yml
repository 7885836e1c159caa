# El broker de docker-compose.yml, también para los equipos del aula. Lo usa  python kit.py classroom up
services:
  rabbitmq:
    environment:
      # El broker de una clase no tiene las cuentas del curso, cuyas contraseñas conocen todos.
      KIT_SERVES_CLASS: "yes"
    ports:
      - "${CLASSROOM_HOST:?la dirección de este equipo en la red del aula}:5672:5672"
      - "${CLASSROOM_HOST}:15672:15672"
