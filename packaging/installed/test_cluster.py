"""Three hosts on a private bridge, at the guide's addresses."""

import shlex
import unittest

from guide import block
from host import OUTSIDE, Host

ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3"}
URLS = ",".join(f"https://{address}:2379" for address in ADDRESSES.values())
TLS = "/etc/varve/tls"
CLIENT = [f"ETCDCTL_ENDPOINTS={URLS}", f"ETCDCTL_CERTS_DIR={TLS}", "ETCDCTL_CERT_NAME=root"]
CTL = f"{' '.join(CLIENT)} varvectl"
KUBECTL = "/opt/kubernetes/kubectl --server https://127.0.0.1:6443 --insecure-skip-tls-verify --token secret"


class Hosts(unittest.TestCase):
    def install(self, host: Host) -> None:
        host.install()

    def setUp(self) -> None:
        self.hosts = {name: Host(self) for name in ADDRESSES}
        first = self.hosts["a"]
        OUTSIDE.run("ip link add name switch up type bridge")
        for name, host in self.hosts.items():
            OUTSIDE.run(f"ip link add to-{name} up master switch type veth peer name eth0 netns {host.holder}")
            host.run(f"ip address add {ADDRESSES[name]}/24 dev eth0; ip link set eth0 up")
            self.install(host)
        members = " ".join(f"--member {name}={address}" for name, address in ADDRESSES.items())
        first.run(f"""
            varveutl certs create {TLS} {members} --client root --client alice; rm {TLS}/ca.key
            varveutl archive keygen /etc/varve/archive.key; chown -R varve /etc/varve""")
        for name in "bc":
            OUTSIDE.run(f"cp -a {first.root}/etc/varve {self.hosts[name].root}/etc")

    def start_members(self, *more_settings: str) -> None:
        """Starts the members with the checklist's settings."""
        for name, host in self.hosts.items():
            settings = block("production.md", "A configuration file").replace("name: a", f"name: {name}")
            settings = settings.replace("host: 10.0.0.1", f"host: {ADDRESSES[name]}")
            settings = settings.replace("s3://my-bucket/my-cluster", "file:///srv/archive")
            host.append("/etc/varve/varve.yml", settings, *more_settings)
            host.append("/etc/default/varve", "ETCD_CONFIG_FILE=/etc/varve/varve.yml")
            host.append("/etc/default/varve-backup", *CLIENT)
            host.run("install -d -o varve /srv/archive; systemctl enable --now --no-block varve")
        for host in self.hosts.values():
            host.wait("systemctl is-active varve")


class Cluster(Hosts):
    def test_the_guides_first_cluster_and_its_console(self) -> None:
        for name, host in self.hosts.items():
            command = block("clusters.md", "Deploy on three machines", 1).replace("--name a", f"--name {name}")
            command = command.replace("host 10.0.0.1", f"host {ADDRESSES[name]}")
            host.run(f"systemd-run bash -c {shlex.quote(command)}")
        host = self.hosts["b"]
        host.wait(f"{CTL} endpoint health")
        command = shlex.quote(block("console.md", "Local console with varvectl"))
        host.run(f"systemd-run --unit console --working-directory /etc/varve bash -c {command}")
        url = host.wait("journalctl -u console | grep -m1 -o 'http://[^ ]*'")
        self.assertIn("10.0.0.3", host.run(f"curl -fsSL --cookie '' '{url}'"))

    def start_production(self) -> None:
        """Starts the members, and an API server that has the ConfigMap `colors`."""
        self.start_members()
        first = self.hosts["a"]
        first.run(f"""
            {CTL} user add root --no-password; {CTL} auth enable
            openssl genrsa -out accounts.key 2048; echo secret,admin,admin,system:masters > tokens.csv
            systemd-run --same-dir /opt/kubernetes/kube-apiserver --etcd-servers {URLS} --etcd-cafile {TLS}/ca.crt \
                --etcd-certfile {TLS}/root.crt --etcd-keyfile {TLS}/root.key --advertise-address 10.0.0.1 \
                --token-auth-file tokens.csv --service-account-issuer https://localhost \
                --service-account-key-file accounts.key --service-account-signing-key-file accounts.key""")
        first.wait(
            "curl -fk -H 'Authorization: Bearer secret' https://127.0.0.1:6443/{readyz,api/v1/namespaces/default}"
        )
        first.run(f"{KUBECTL} create configmap colors --from-literal sky=blue")

    def test_the_production_settings_serve_an_api_server(self) -> None:
        self.start_production()
        first, last = self.hosts["a"], self.hosts["c"]

        # The backup comes from a peer, and the member rejoins by itself.
        last.run("systemctl stop varve; rm -r /var/lib/varve/default; systemctl start varve-backup")
        self.assertIn("blue", first.run(f"{KUBECTL} get configmap colors -o yaml"))
        last.run("systemctl start varve")
        first.run(f"{KUBECTL} create configmap later; {CTL} endpoint health")
        dump = "/usr/lib/varve/etcd-dump-db get --decode /var/lib/varve-backup/*.db /registry/configmaps/default/colors"
        self.assertIn("sky: blue", last.run(dump))
        self.assertEqual([host.show("varve", "NRestarts") for host in self.hosts.values()], ["0"] * 3)

    def test_an_api_server_outlives_quorum_loss_and_total_loss(self) -> None:
        self.start_production()
        first = self.hosts["a"]
        first.run("systemctl start varve-backup; mv /var/lib/varve-backup/*.db backup.db")
        cached = f"{KUBECTL} get --raw '/api/v1/namespaces/default/configmaps?resourceVersion=0'"
        names = f"""{cached} | grep -o '"name":"[a-z]*"' | cut -d '"' -f 4 | sort | xargs"""

        def create(name: str) -> None:
            # A request that times out may have succeeded.
            first.wait(f"{KUBECTL} create configmap {name} || {KUBECTL} get configmap {name}")

        first.run("systemctl stop varve")
        # In the last round, the other members keep their data, and could form the old cluster again.
        rounds = [("bc", "", "one"), ("abc", "--use backup.db", "two"), ("", "--use backup.db", "three")]
        for lost, arguments, added in rounds:
            # The API server caches this object, which the recovered cluster lacks.
            create("lost")
            for name, host in self.hosts.items():
                host.recovery_commands = 0
                if name in lost:
                    # A lost machine needs no stop, and its new disk belongs to root.
                    host.run("systemctl stop varve; cd /var/lib/varve; rm -r default; mkdir -p default/lost+found")
                else:
                    host.stop_for_recovery()
            self.hosts["b"].fails("varve recover --service --follow --start", "no recovered member responds")
            first.recover_stopped(arguments)
            first.wait("journalctl _PID=$(systemctl show varve -P MainPID) | grep -q 'waiting for its peers'")
            for name in "bc":
                self.hosts[name].join_recovered()
            if lost:
                self.assertLessEqual(sum(host.recovery_commands for host in self.hosts.values()), 6)
            create(added)
            first.wait(f'[ "$({names})" = "colors {added}" ]')
