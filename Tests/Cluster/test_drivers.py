"""Debian's drivers log in with each mechanism, with and without TLS. Each runs where it is installed.

`scripts/test drivers` installs them all."""

import functools
import os
import pathlib
import shutil
import subprocess
import urllib.parse

import pytest
from closed import PASSWORD, Closed, running
from test_tls import Certificates

PROGRAMS = pathlib.Path(__file__).with_name("drivers")
SUBJECT = "CN=ada,OU=users,O=Cairn"
USER = "ada"
PACKAGES = {
    "c": ["libmongoc-dev", "pkg-config"],
    "go": ["golang-mongodb-mongo-driver-dev", "golang-go"],
    "java": ["libmongodb-java", "default-jdk-headless"],
    "node": ["node-mongodb", "nodejs"],
    "php": ["php-mongodb", "php-cli"],
}
ENVIRONMENT = {
    **os.environ,
    "GO111MODULE": "off",
    "GOPATH": "/usr/share/gocode",
    "NODE_PATH": "/usr/share/nodejs",
    "CLASSPATH": "/usr/share/java/mongodb-driver.jar:/usr/share/java/mongodb-driver-core.jar:/usr/share/java/bson.jar",
}


def run(*words, check=True):
    done = subprocess.run(
        list(map(str, words)),
        env=ENVIRONMENT,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0 or not check, done.stdout + done.stderr
    return done


@pytest.fixture(scope="module")
def closed(tmp_path_factory):
    certificates = Certificates(tmp_path_factory.mktemp("drivers") / "certs")
    with running(Closed(**certificates.settings("prefer"))) as cluster:
        roles = [{"role": "readWrite", "db": "hill"}]
        cluster.owner.admin.command("createUser", USER, pwd=PASSWORD, roles=roles)
        cluster.owner["$external"].command("createUser", SUBJECT, roles=roles)
        cluster.certificates = certificates
        yield cluster


def is_installed(package):
    return (
        shutil.which("dpkg-query")
        and "ok installed"
        in run("dpkg-query", "-W", "-f=${Status}", package, check=False).stdout
    )


@functools.cache
def program(driver, certificates):
    """The words that run it, before the connection string."""
    folder = certificates.folder
    if driver == "c":
        flags = run("pkg-config", "--cflags", "--libs", "libmongoc-1.0").stdout.split()
        run("gcc", "-o", folder / driver, PROGRAMS / "login.c", *flags)
    elif driver == "go":
        run("go", "build", "-o", folder / driver, PROGRAMS / "login.go")
    elif driver == "java":
        # It takes no files from the connection string.
        trusted, own = folder / "trusted.p12", folder / "own.p12"
        run(
            "keytool",
            "-importcert",
            "-noprompt",
            "-file",
            certificates.authority,
            "-keystore",
            trusted,
            "-storepass",
            PASSWORD,
        )
        run(
            "openssl",
            "pkcs12",
            "-export",
            "-in",
            certificates.ada,
            "-out",
            own,
            "-passout",
            f"pass:{PASSWORD}",
        )
        run("javac", "-d", folder, PROGRAMS / "Login.java")
        stores = {
            "trustStore": trusted,
            "trustStorePassword": PASSWORD,
            "keyStore": own,
            "keyStorePassword": PASSWORD,
        }
        properties = [
            f"-Djavax.net.ssl.{name}={value}" for name, value in stores.items()
        ]
        return [
            "java",
            "-cp",
            f"{folder}:{ENVIRONMENT['CLASSPATH']}",
            *properties,
            "Login",
        ]
    else:
        return [driver, PROGRAMS / ("login.js" if driver == "node" else "login.php")]
    return [folder / driver]


def log_in(driver, cluster, user, options, check=True):
    if not all(map(is_installed, PACKAGES[driver])):
        pytest.skip(f"needs {' and '.join(PACKAGES[driver])}")
    if driver == "java":
        options = {"authMechanism": options["authMechanism"], "ssl": options.get("tls")}
    query = "&".join(f"{name}={value}" for name, value in options.items() if value)
    address = f"mongodb://{user}@{','.join(cluster.addresses)}/?{query}"
    return run(*program(driver, cluster.certificates), address, check=check)


@pytest.mark.parametrize("transport", ["plain", "tls"])
@pytest.mark.parametrize("mechanism", [None, "SCRAM-SHA-1", "SCRAM-SHA-256"])
@pytest.mark.parametrize("driver", PACKAGES)
def test_a_password(closed, driver, mechanism, transport):
    if (driver, mechanism) == ("java", "SCRAM-SHA-256"):
        pytest.skip("Debian's driver for Java is 3.6, and the mechanism came with 3.8")
    options = {"authMechanism": mechanism}
    if transport == "tls":
        options |= {"tls": "true", "tlsCAFile": closed.certificates.authority}
    user = f"{USER}:{PASSWORD}"
    assert log_in(driver, closed, user, options).stdout.strip() == USER


@pytest.mark.parametrize("driver", PACKAGES)
def test_a_certificate(closed, driver):
    options = {
        "authMechanism": "MONGODB-X509",
        "tls": "true",
        "tlsCAFile": closed.certificates.authority,
    }
    options["tlsCertificateKeyFile"] = closed.certificates.ada
    assert (
        log_in(driver, closed, urllib.parse.quote(SUBJECT), options).stdout.strip()
        == SUBJECT
    )


@pytest.mark.parametrize("driver", ["c", "go", "node", "php"])
def test_a_wrong_password(closed, driver):
    done = log_in(driver, closed, f"{closed.user()}:slate", {}, check=False)
    assert done.returncode != 0 and "Authentication failed" in done.stdout + done.stderr
