"""The key under which a ledger notes that a person has signed up.

The key has the user's id, a digest of the address, and the ledger's scope. The id comes first, so
that the rows of one batch are neighbours in the file. The address itself is not stored, because no
row is ever deleted. The name is left out, because a later event about the user may lack it.
"""

from hashlib import blake2b

_DIGEST_BYTES = 8


def key_of(user_id: str, email: str, scope: str) -> str:
    digest = blake2b(f"{user_id}\n{email.lower()}".encode(), digest_size=_DIGEST_BYTES)
    front = "" if "@" in user_id else user_id  # Some publishers use the address as the id.
    return f"\n\n{front}\t{digest.hexdigest()}\t{scope}"
