# Los scripts del kit, para  docker compose --profile services up --build
FROM python:3.15-slim

WORKDIR /kit
COPY requirements.txt .
# No se ejecutan como root. Lo que guardan va a /state, que es un volumen.
RUN pip install --no-cache-dir --root-user-action ignore -c requirements.txt pika python-dotenv \
    && useradd --uid 10001 kit \
    && install -d -o kit /state
COPY --chown=kit . .

ENV STATE_DIR=/state
USER kit
CMD ["python", "users_service.py", "--host", "0.0.0.0"]
