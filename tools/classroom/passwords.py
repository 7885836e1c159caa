"""Generate passwords that are easy to dictate and to type, such as `luna-mesa-472`.

No word has a letter that sounds like another in Spanish (b and v, s and z, g and j, ll and y), no
two words differ in only one letter, and no digit looks like a letter.
"""

import secrets

DIGITS = "23456789"
WORDS = """
actor agua alegre alga alto ancla antena arena arte atento cacao cama camino camisa campo canela
canoa canto carne carro castor claro codo colina cometa comida coral costa cuadro cuarto cuento
cuerda cuerno curso dado delta denso diente doctor dorada dosis drama duende falda faro feria
fiesta figura fila filtro firma flauta flor foco folio fondo freno frente fresa fruta fuego
fuerte gala ganso gato golfo goma gorra grado grande grifo gris grupo guante idea idioma isla
ladera lago laguna leal lema lento letra limpio lista litro logro lomo losa lugar luna madre
maleta mango manta mantel mapa marco marea marino martes medusa mente mesa meseta metal metro
miel mina minuto mirada mirlo moda modelo molde molino moneda mono morado morsa mosca motor
mundo muro museo nata neto nido nieta nogal norte nutria odisea oeste olmo onda orden oruga
ostra otro palco palma panal panda papel pardo pared pase pasta patata patio pausa peine pelo
pelota pepino pera perfil perro pesca piedra piloto pino pintor pirata placa planta plato pluma
poema pomada pomelo portal poste prenda prima proa pronto puente puerta pulpo punta radio ramo
rana rastro regla relato remate renta resto rienda ritmo roca rodeo romero rosado rueda ruido
rumor saco salida salsa sastre sauna seda seguro sereno serie siglo sirena sitio solar sonido
sopa soplo suelo suma surco susto tacto tapete tarde tarima tarta teatro tela templo tenis tenor
tesoro tierno tierra tigre tinta toldo tomate torneo toro torre trapo tren trigo tronco tropa
trote trueno trufa tuerca turno
"""


def generate_password() -> str:
    """Return one of 32 million possible passwords."""
    words = [secrets.choice(WORDS.split()) for _ in range(2)]
    return "-".join([*words, "".join(secrets.choice(DIGITS) for _ in range(3))])
