"""A real Kubernetes control plane on loopback, stored in Varve. It must run in private network and PID namespaces."""

import base64
import json
import os
import re
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

SERVER = "https://127.0.0.1:6443"
TIMEOUT = 180


class CommandError(Exception):
    pass


def run(*command: str | Path, stdin: str = "") -> str:
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=2 * TIMEOUT, check=False)
    if result.returncode != 0:
        raise CommandError(f"{result.stdout}{result.stderr}")
    return result.stdout


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    cause = None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except (OSError, CommandError) as error:
            cause = error
        time.sleep(0.2)
    raise TimeoutError(f"timed out waiting for {what}") from cause


def controller_manager_version() -> str:
    return str(re.findall(r"\d+\.\d+", run("kube-controller-manager", "--version"))[0])


class ControlPlane:
    def __init__(self, binaries: Path, work: Path, *, for_controllers: bool) -> None:
        self.work = work
        self.processes: list[subprocess.Popen[bytes]] = []
        pki = work / "pki"
        run(binaries / "varveutl", "certs", "create", pki, "--member=api=127.0.0.1")
        self.tls = ssl.create_default_context(cafile=pki / "ca.crt")
        (work / "tokens").write_text("test,admin,admin,system:masters\n")
        config = {
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": f"{pki}/ca.crt"}}],
            "users": [{"name": "test", "user": {"token": "test"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        Path(os.environ["KUBECONFIG"]).write_text(json.dumps(config))
        self.spawn(binaries / "varve", f"--data-dir={work}/store", "--unsafe-no-fsync")
        self.spawn(
            os.environ["VARVE_KUBERNETES_APISERVER"],
            # Kubernetes supports a controller manager that is at most one minor version older than the API server.
            *([f"--emulated-version={controller_manager_version()}"] if for_controllers else []),
            *["--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"],
            *["--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16"],
            *[f"--tls-cert-file={pki}/api.crt", f"--tls-private-key-file={pki}/api.key"],
            *[f"--token-auth-file={work}/tokens", "--service-account-issuer=https://localhost"],
            *[f"--service-account-key-file={pki}/api.crt", f"--service-account-signing-key-file={pki}/api.key"],
        )
        wait_for("the API server", lambda: self.request("GET", "/readyz"))

    def start_controllers(self, *, new_statefulset: bool) -> None:
        """With `new_statefulset`, that controller has the API server's version instead of the controller manager's."""
        controllers = "--controllers=job,garbagecollector,serviceaccount,pvc-protection"
        if new_statefulset:
            self.spawn(os.environ["VARVE_KUBERNETES_STATEFULSET"])
        else:
            controllers += ",statefulset"
        config = f"--kubeconfig={os.environ['KUBECONFIG']}"
        self.spawn("kube-controller-manager", controllers, config, "--leader-elect=false", "--secure-port=0")

    def spawn(self, program: str | Path, *arguments: str) -> None:
        with (self.work / f"{Path(program).name}.log").open("w") as log:
            self.processes.append(subprocess.Popen([program, *arguments], stdout=log, stderr=log))

    def close(self, keep: int = 0) -> None:
        """Stops all but the first `keep` processes."""
        while len(self.processes) > keep:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def request(self, method: str, path: str, body: object = None) -> bytes:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": "Bearer test", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT, context=self.tls) as response:
                return bytes(response.read())
        except urllib.error.HTTPError as error:
            with error:
                error.add_note(error.read().decode())
            raise

    def get(self, namespace: str, resource: str) -> Any:
        return json.loads(self.request("GET", f"/api/v1/namespaces/{namespace}/{resource}"))

    def secret(self, namespace: str, name: str) -> dict[str, str]:
        data = self.get(namespace, f"secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}
