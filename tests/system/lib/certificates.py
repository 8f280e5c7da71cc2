"""Authorities and certificates made by openssl, in a directory of this process."""
import os
import pathlib
import re
import ssl
import subprocess

from tests.system.lib.cluster import temporary_directory

DIR = temporary_directory()
EC = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")


def path(name):
    return os.path.join(DIR, name)


def read(name):
    return pathlib.Path(path(name)).read_bytes()


def openssl(*args, clock=None):
    """clock: as faketime takes it, "+5 days"."""
    old_mask = os.umask(0o077)
    try:
        subprocess.run([*(["faketime", clock] if clock else []), "openssl", *args], check=True,
                       capture_output=True, cwd=DIR)
    finally:
        os.umask(old_mask)


def authority(name, extra=()):
    # Python 3.13 rejects a CA without the keyUsage extension.
    openssl("req", "-x509", *EC, "-nodes", "-days", "9", "-subj", f"/CN={name}",
            "-addext", "keyUsage=keyCertSign,digitalSignature", *extra, "-keyout",
            f"{name}.key", "-out", f"{name}.pem")


def certificate(name, by="ca", days="9", usage="serverAuth,clientAuth", names="", more="", key=EC,
                digest="-sha256", clock=None):
    """name.pem and name.key. names: more of them, each after a comma; more: lines of extensions."""
    pathlib.Path(path("ext")).write_text(
        f"subjectAltName=IP:127.0.0.1,DNS:localhost{names}\nextendedKeyUsage={usage}\n{more}",
        encoding="ascii")
    openssl("req", *key, "-nodes", "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", "csr")
    openssl("x509", "-req", "-in", "csr", "-CA", f"{by}.pem", "-CAkey", f"{by}.key", "-days", days,
            digest, "-extfile", "ext", "-out", f"{name}.pem", clock=clock)


def damage(name):
    """Another last byte: it belongs to the signature."""
    text = re.search("-----BEGIN.*-----END CERTIFICATE-----\n", read(f"{name}.pem").decode(), re.S)[0]
    der = bytearray(ssl.PEM_cert_to_DER_cert(text))
    der[-1] ^= 1
    pathlib.Path(path(f"{name}.pem")).write_text(ssl.DER_cert_to_PEM_cert(bytes(der)),
                                                 encoding="ascii")
