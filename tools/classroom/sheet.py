"""Render the printable sheet, with a card for the teacher and one for each student."""

from html import escape

from terminal.config import CLASS_VHOST
from terminal.management import default_address
from terminal.windows import as_typed_here
from tools.classroom.accounts import Student, distinct_names
from tools.classroom.store import Classroom

PAGE_TEMPLATE = """<!doctype html>
<html lang="es">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Clase de RabbitMQ</title>
<style>
  body {{ margin: 1rem auto; max-width: 50rem; padding: 0 1rem;
          font: 11pt/1.4 system-ui, sans-serif; color: #000; background: #fff }}
  section {{ border: 1px dashed #777; padding: .6rem .8rem; margin: 0 0 .6rem;
             break-inside: avoid }}
  h2 {{ font-size: 1.1em; margin: 0 }}
  p {{ margin: .3rem 0 0 }}
  code {{ font: 1em ui-monospace, Consolas, monospace; white-space: nowrap }}
  code.line {{ display: block }}
  .teacher code.line {{ white-space: normal }}
  span {{ white-space: nowrap }}
  .teacher {{ border-style: solid; break-after: page }}
  @page {{ margin: 12mm }}
  @media print {{ body {{ margin: 0; max-width: none; padding: 0 }} }}
</style>
{cards}
</html>
"""
STUDENT_CARD_TEMPLATE = """<section>
  <h2>{name}</h2>
  <p>En la carpeta del kit, en una línea (en macOS y Linux, <code>python3</code> en vez de
    <code>py</code>):
    <code class="line"><b>py kit.py join {url}</b></code></p>
  <p>Para recibir lo que se publica para toda la clase, añade a un consumidor:
    <code>--vhost {shared}</code></p>
  <p>Página de gestión: <code>{pages}</code>, usuario <code>{user}</code>, contraseña
    <code>{password}</code>{setting}</p>
</section>"""
MANAGEMENT_SETTING_TEMPLATE = (
    """; y en <code>.env</code>, <code>RABBITMQ_MANAGEMENT_URL={pages}</code>"""
)
TEACHER_CARD_TEMPLATE = """<section class="teacher">
  <h2>Para ti: no repartas esta ficha</h2>
  <p>Para publicar un evento para toda la clase, en la carpeta en la que la creaste y en una línea:
    <code class="line">python events_publisher_levels.py --level 3 --nombre Juan
      --email juan@eco.com <span>--vhost {shared}</span></code></p>
  <p>Para publicarlo desde otro equipo, escribe antes allí, sin el proyector:
    <code class="line">python kit.py join <span>{url}</span></code></p>
  <p>Quién está conectado: <code>{show}</code></p>
</section>"""


def render_credentials_sheet(classroom: Classroom, students: list[Student]) -> str:
    """Return the HTML page. It contains the passwords of these students."""
    names = distinct_names(classroom.students)
    cards = [
        _render_credentials_card(TEACHER_CARD_TEMPLATE, classroom, classroom.teacher, ""),
        *(
            _render_credentials_card(STUDENT_CARD_TEMPLATE, classroom, student, names[student.user])
            for student in students
        ),
    ]
    return PAGE_TEMPLATE.format(cards="\n".join(cards))


def _render_credentials_card(
    template: str, classroom: Classroom, student: Student, title: str
) -> str:
    words = {
        "name": title,
        "user": student.user,
        "password": student.password,
        "url": classroom.student_url(student),
        "shared": CLASS_VHOST,
        "pages": classroom.pages,
        "show": as_typed_here("python kit.py classroom show"),
    }
    escaped = {name: escape(word) for name, word in words.items()}
    is_default = classroom.pages == default_address(classroom.address)  # the scripts look there
    return template.format(
        **escaped, setting="" if is_default else MANAGEMENT_SETTING_TEMPLATE.format(**escaped)
    )
