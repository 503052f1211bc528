job "storefront" {
  ui {
    link {
      label = "Dashboard"
      url   = "https://grafana.example/d/0a1b2c3d-1111-2222-3333-444444444444"
    }
  }
  spread {
    attribute = "${node.datacenter}"
    target "berlin" { percent = 60 }
  }
  group "front" {
    count = 2
    update {
      canary       = 1
      health_check = "task_states"
    }
    disconnect {
      lost_after = "1h"
      reconcile  = "longest_running"
    }
    scaling {
      max = 9
      policy { cooldown = "1m" }
    }
    volume "uploads" {
      type            = "csi"
      source          = "uploads"
      access_mode     = "multi-node-multi-writer"
      attachment_mode = "block-device"
    }
    network {
      mode = "bridge"
      port "site" {}
      dns { servers = ["10.0.0.53"] }
    }
    service {
      name      = "storefront-${NOMAD_NAMESPACE}"
      port      = "site"
      on_update = "ignore_warnings"
      check {
        type           = "http"
        path           = "/healthz?token=abcdefgh"
        method         = "POST"
        interval       = "10s"
        timeout        = "2s"
        initial_status = "critical"
        on_update      = "ignore_warnings"
      }
    }
    service {
      name = "basket"
      port = "9001"
      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = "payments"
              local_bind_port  = 8080
              mesh_gateway { mode = "remote" }
            }
          }
        }
      }
    }
    task "shop" {
      driver = "docker"
      config { image = "shop:1" }
      volume_mount {
        volume           = "uploads"
        destination      = "/srv/uploads"
        propagation_mode = "host-to-task"
        selinux_label    = "Z"
      }
      identity {
        name = "billing"
        aud  = ["billing.example"]
      }
      action "flush" { command = "/bin/flush" }
    }
    task "plugin" {
      driver = "docker"
      config { image = "plugin:1" }
      csi_plugin {
        id   = "ceph"
        type = "monolith"
      }
    }
  }
  group "entrance" {
    network { mode = "bridge" }
    service {
      name = "entrance"
      port = "8080"
      connect {
        gateway {
          proxy { envoy_dns_discovery_type = "LOGICAL_DNS" }
          mesh {}
        }
      }
    }
  }
}
