"""The flag of each setting, which the scripts and kit.py share."""

SETTINGS = (  # the flag, the setting, and its placeholder and description in --help
    ("--url", "RABBITMQ_URL", "URL", "; varias, separadas por comas, para un clúster"),
    ("--vhost", "RABBITMQ_VHOST", "NOMBRE", "; la opción sustituye al vhost de la URL"),
    ("--retry-delays", "RETRY_DELAYS", "S,S,…", ": segundos antes de cada reintento"),
    ("--state-dir", "STATE_DIR", "CARPETA", ": dónde se guarda lo procesado"),
    ("--queue-type", "QUEUE_TYPE", "TIPO", ": quorum o classic"),
    ("--ca-file", "RABBITMQ_CA_FILE", "ARCHIVO", ": quién firmó el certificado, con amqps://"),
    ("--management-url", "RABBITMQ_MANAGEMENT_URL", "URL", ": la API de gestión"),
    ("--smtp-url", "SMTP_URL", "URL", ": servidor de correo; sin ella, solo STATE_DIR"),
    ("--smtp-from", "SMTP_FROM", "CORREO", ": el remitente; por defecto, la cuenta de SMTP_URL"),
)
