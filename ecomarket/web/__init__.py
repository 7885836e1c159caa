"""The HTTP server of users_service.py: a JSON object goes in, and a JSON object comes out.

_server     listens, and stops
_handler    answers one request
_reading    reads its target and its body, as RFC 9112 says
_json_body  reads the JSON of that body
_origins    says which web pages may call
"""

from ecomarket.web._messages import Refusal as Refusal
from ecomarket.web._messages import Request as Request
from ecomarket.web._messages import Response as Response
from ecomarket.web._server import serving as serving
