"""Makes the two snapshots in data/edits, and records Nomad's diffs: `python -m tests.tools.edits_sample`.

The server is a real agent. It has no clients, so no job runs. Each invented secret contains `n0tReal`.
"""

import json
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import requests

from snapkit.client.agents import inherited_environment
from tests.support import agents

ROOT = Path(__file__).resolve().parents[2]
SAMPLES = ROOT / "data" / "edits"
ANSWERS = ROOT / "tests" / "oracles" / "edits"
RELEASE = "1.11.3"

TRAEFIK = """\
job "traefik" {
  group "proxy" {
    network {
      port "http" { static = 80 }
      port "https" { static = 443 }
    }
    task "traefik" {
      driver = "docker"
      config {
        image        = "traefik:v3.3"
        network_mode = "host"
        ports        = ["http", "https"]
        args         = ["--entrypoints.web.address=:80", "--entrypoints.tls.address=:443", "--providers.nomad=true"]
      }
      resources {
        cpu    = 300
        memory = 128
      }
    }
  }
}
"""

NODE_EXPORTER = """\
job "node-exporter" {
  type = "system"
  group "exporter" {
    network {
      port "metrics" { static = 9100 }
    }
    task "exporter" {
      driver = "docker"
      config {
        image        = "prom/node-exporter:v1.8.2"
        network_mode = "host"
        ports        = ["metrics"]
        args         = ["--path.rootfs=/host"]
        volumes      = ["/:/host:ro,rslave"]
      }
      resources {
        cpu    = 50
        memory = 64
      }
    }
  }
}
"""

SITES = ("shop", "www.shop", "checkout.shop", "gifts.shop", "outlet.shop", "summer.shop")
ROUTER_RULE = " || ".join(f"Host(`{site}.example.org`)" for site in SITES)
STOREFRONT = """\
job "storefront" {
  group "web" {
    count = 3
    network {
      port "http" { to = 8080 }
      port "metrics" { to = 9090 }
    }
    service {
      name     = "storefront"
      provider = "nomad"
      port     = "http"
      tags = [
        "traefik.enable=true",
        "traefik.http.routers.storefront.rule=ROUTER_RULE",
        "traefik.http.routers.storefront.tls=true",
      ]
      check {
        type     = "http"
        path     = "/health"
        interval = "10s"
        timeout  = "2s"
      }
    }
    task "web" {
      driver = "docker"
      config {
        image = "registry.example.org/shop/storefront:2.7.1"
        ports = ["http", "metrics"]
      }
      env {
        LOG_LEVEL      = "info"
        SESSION_SECRET = "n0tReal-session"
      }
      resources {
        cpu    = 500
        memory = 512
      }
    }
  }
}
""".replace("ROUTER_RULE", ROUTER_RULE)

SCRAPE_CONFIG = """\
  - job_name: {service}
    scrape_interval: {interval}
    metrics_path: /metrics
    authorization:
      credentials: n0tReal-scrape-{service}
    nomad_sd_configs:
      - server: http://nomad.example.org:4646
    relabel_configs:
      - source_labels: [__meta_nomad_service]
        regex: {service}
        action: keep
"""
INTERVALS = {
    "traefik": "15s",
    "storefront": "15s",
    "orders": "15s",
    "payments": "15s",
    "postgres": "60s",
    "media": "30s",
}
SCRAPE_CONFIGS = "".join(SCRAPE_CONFIG.format(service=name, interval=time) for name, time in INTERVALS.items())
PROMETHEUS = """\
job "prometheus" {
  group "monitoring" {
    network {
      port "http" { to = 9090 }
    }
    task "prometheus" {
      driver = "docker"
      config {
        image = "prom/prometheus:v3.1.0"
        ports = ["http"]
        args  = ["--config.file=/local/prometheus.yml"]
      }
      template {
        destination   = "local/prometheus.yml"
        change_mode   = "signal"
        change_signal = "SIGHUP"
        data          = <<EOT
global:
  evaluation_interval: 30s

scrape_configs:
SCRAPE_CONFIGSEOT
      }
      resources {
        cpu    = 500
        memory = 1024
      }
    }
  }
}
""".replace("SCRAPE_CONFIGS", SCRAPE_CONFIGS)

ORDERS = """\
job "orders" {
  group "api" {
    count = 2
    network {
      port "http" { to = 8000 }
    }
    service {
      name     = "orders"
      provider = "nomad"
      port     = "http"
    }
    task "api" {
      driver = "docker"
      config {
        image = "registry.example.org/shop/orders:3.2.0"
        ports = ["http"]
      }
      env {
        DATABASE_URL = "postgres://orders:n0tReal-orders@db.example.org/orders"
      }
      resources {
        cpu    = 400
        memory = 384
      }
    }
  }
}
"""
FIRST_CHECK = """\
      check {
        name     = "ready"
        type     = "http"
        path     = "/ready"
        interval = "15s"
        timeout  = "3s"
        header {
          Authorization = ["Bearer n0tReal-ready"]
        }
      }
"""
SIDECAR = """\
    task "log-shipper" {
      driver = "docker"
      lifecycle {
        hook    = "prestart"
        sidecar = true
      }
      config {
        image = "timberio/vector:0.43.1-alpine"
        args  = ["--config", "/local/vector.toml"]
      }
      env {
        VECTOR_LOG = "warn"
        LOKI_USER  = "orders"
        LOKI_TOKEN = "n0tReal-loki"
      }
      template {
        destination = "local/vector.toml"
        data        = <<EOT
[sources.api]
type = "file"
include = ["/alloc/logs/api.stdout.*"]

[sinks.archive]
type = "http"
inputs = ["api"]
uri = "https://logs.example.org/ingest"
auth.strategy = "bearer"
auth.token = "n0tReal-archive"
EOT
      }
      resources {
        cpu    = 50
        memory = 96
      }
    }
"""

POSTGRES = """\
job "postgres" {
  group "db" {
    network {
      port "db" { to = 5432 }
    }
    service {
      name     = "postgres"
      provider = "nomad"
      port     = "db"
    }
    task "postgres" {
      driver       = "docker"
      kill_timeout = "10s"
      config {
        image   = "postgres:16.6"
        ports   = ["db"]
        volumes = ["/srv/postgres:/var/lib/postgresql/data"]
      }
      env {
        POSTGRES_PASSWORD = "n0tReal-postgres"
      }
      resources {
        cpu    = 1000
        memory = 2048
      }
    }
  }
}
"""
STATIC_PORT = """\
      port "db" {
        static = 5432
        to     = 5432
      }
"""

MEDIA = """\
job "media" {
  group "server" {
    network {
      port "http" { to = 80 }
    }
    task "nginx" {
      driver = "docker"
      config {
        image = "nginx:1.27.3"
        ports = ["http"]
      }
      resources {
        cpu    = 100
        memory = 64
      }
    }
  }
}
"""
HOST_VOLUME = """\
    volume "uploads" {
      type   = "host"
      source = "uploads"
    }
"""
VOLUME_MOUNT = """\
      volume_mount {
        volume      = "uploads"
        destination = "/usr/share/nginx/html/uploads"
      }
"""
DOCKER_MOUNT = """\
        mount {
          type   = "volume"
          source = "photos"
          target = "/usr/share/nginx/html/photos"
          volume_options {
            driver_config {
              name = "local"
              options {
                type   = "cifs"
                device = "//nas.example.org/photos"
                o      = "username=media,password=n0tReal-photos"
              }
            }
          }
        }
"""
NEW_GROUP = """\
  group "thumbnails" {
    count = 2
    network {
      port "http" { to = 8080 }
    }
    service {
      name     = "thumbnails"
      provider = "nomad"
      port     = "http"
      tags     = ["traefik.enable=true", "traefik.http.routers.thumbnails.rule=Host(`img.shop.example.org`)"]
      check {
        type     = "http"
        path     = "/health"
        interval = "30s"
        timeout  = "5s"
      }
    }
    task "resizer" {
      driver = "docker"
      config {
        image = "registry.example.org/shop/resizer:1.0.3"
        ports = ["http"]
        args  = ["serve", "--signing-key", "n0tReal-signing"]
        auth {
          username = "deploy"
          password = "n0tReal-resizer-pull"
        }
      }
      artifact {
        source      = "https://deploy:n0tReal-files@files.example.org/watermarks.tgz?token=n0tReal-watermarks"
        destination = "local/watermarks"
      }
      env {
        MAX_WIDTH = "2400"
      }
      resources {
        cpu    = 800
        memory = 512
      }
    }
  }
"""

PAYMENTS = """\
job "payments" {
  group "gateway" {
    count = 2
    network {
      port "http" { to = 8443 }
    }
    service {
      name     = "payments"
      provider = "nomad"
      port     = "http"
      check {
        name     = "alive"
        type     = "http"
        path     = "/health"
        interval = "10s"
        timeout  = "2s"
        header {
          Authorization = ["Bearer n0tReal-check-spring"]
        }
      }
    }
    task "gateway" {
      driver = "docker"
      config {
        image = "registry.example.org/shop/payments:7.4.0"
        ports = ["http"]
        args  = ["serve", "--webhook-secret", "n0tReal-webhook-spring"]
        auth {
          username = "deploy"
          password = "n0tReal-pull-spring"
        }
        logging {
          type = "journald"
          config {
            tag = "payments"
          }
        }
        mount {
          type   = "volume"
          source = "receipts"
          target = "/receipts"
          volume_options {
            driver_config {
              name = "local"
              options {
                type   = "cifs"
                device = "//nas.example.org/receipts"
                o      = "username=payments,password=n0tReal-receipts-spring"
              }
            }
          }
        }
      }
      artifact {
        source      = "https://files.example.org/bank-certificates.tgz?token=n0tReal-download-spring"
        destination = "local/certificates"
      }
      env {
        CURRENCY    = "EUR"
        PSP_API_KEY = "n0tReal-psp-spring"
      }
      template {
        destination = "secrets/database.env"
        env         = true
        data        = <<EOT
DB_HOST=db.example.org
DB_USER=payments
DB_PASSWORD=n0tReal-database-spring
EOT
      }
      resources {
        cpu    = 300
        memory = 256
      }
    }
  }
}
"""

MAILER = """\
job "mailer" {
  group "smtp" {
    network {
      port "smtp" { to = 587 }
    }
    task "postfix" {
      driver = "docker"
      config {
        image = "boky/postfix:v4.3.0"
        ports = ["smtp"]
      }
      template {
        destination = "secrets/sasl_passwd"
        perms       = "600"
        data        = "[smtp.example.org]:587 shop:n0tReal-relay"
      }
      resources {
        cpu    = 100
        memory = 128
      }
    }
  }
}
"""

JOBS = {
    "traefik": TRAEFIK,
    "node-exporter": NODE_EXPORTER,
    "storefront": STOREFRONT,
    "prometheus": PROMETHEUS,
    "orders": ORDERS,
    "postgres": POSTGRES,
    "media": MEDIA,
    "payments": PAYMENTS,
    "mailer": MAILER,
}


def insert_after(line, block):
    return f"{line}\n", f"{line}\n{block}"


#: For each edited job, the old and the new text of its edits.
EDITS = {
    "storefront": [("storefront:2.7.1", "storefront:2.8.0"), ("summer.shop", "winter.shop")],
    "prometheus": [("scrape_interval: 60s", "scrape_interval: 20s")],
    "orders": [insert_after('      port     = "http"', FIRST_CHECK), ("  }\n}\n", SIDECAR + "  }\n}\n")],
    "postgres": [('      port "db" { to = 5432 }\n', STATIC_PORT), ('kill_timeout = "10s"', 'kill_timeout = "30s"')],
    "media": [
        insert_after('  group "server" {', HOST_VOLUME),
        insert_after('      driver = "docker"', VOLUME_MOUNT),
        insert_after('        ports = ["http"]', DOCKER_MOUNT),
        ("\n}\n", f"\n{NEW_GROUP}}}\n"),
    ],
    "payments": [("-spring", "-autumn")],
    "mailer": [insert_after('        perms       = "600"', "        uid         = 0\n")],
}


def edited(name):
    """Return the job file with its edits."""
    text = JOBS[name]
    for old, new in EDITS[name]:
        assert old in text, (name, old)
        text = text.replace(old, new)
    return text


class Operator:
    """Uses a server with a management token."""

    def __init__(self, server):
        self.server = server
        self.token = agents.bootstrap(server.address)
        agents.wait_for_key(server.address, self.token)

    def nomad(self, *arguments, stdin=""):
        environment = inherited_environment()
        environment |= {"NOMAD_ADDR": self.server.address, "NOMAD_TOKEN": self.token, "TZ": "UTC"}
        command = [self.server.nomad, *arguments]
        result = subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def get(self, path):
        response = requests.get(f"{self.server.address}/v1/{path}", headers={"X-Nomad-Token": self.token}, timeout=60)
        response.raise_for_status()
        return response

    def has_pending_evaluations(self):
        return any(evaluation["Status"] == "pending" for evaluation in self.get("evaluations").json())

    def run_and_save(self, job_files, snapshot):
        for text in job_files:
            self.nomad("job", "run", "-detach", "-", stdin=text)
        agents.until(lambda: not self.has_pending_evaluations())
        snapshot.write_bytes(self.get("operator/snapshot").content)


def record_answers(operator):
    diffs = {}
    for name in EDITS:
        [diffs[name]] = operator.get(f"job/{name}/versions?diffs=true").json()["Diffs"]
        history = operator.nomad("job", "history", "-p", "-no-color", name)
        (ANSWERS / f"{name}.history.txt").write_text(history, encoding="utf-8")
    (ANSWERS / "diffs.json").write_text(json.dumps(diffs, separators=(",", ":")) + "\n", encoding="utf-8")


def main():
    SAMPLES.mkdir(exist_ok=True)
    ANSWERS.mkdir(exist_ok=True)
    with (
        TemporaryDirectory(ignore_cleanup_errors=True) as folder,
        agents.servers(Path(folder), 1, nomad=agents.installed(RELEASE)) as [server],
    ):
        operator = Operator(server)
        operator.run_and_save(JOBS.values(), SAMPLES / "before.snap")
        operator.run_and_save(map(edited, EDITS), SAMPLES / "after.snap")
        record_answers(operator)


if __name__ == "__main__":
    main()
