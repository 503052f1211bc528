job "nightly" {
  type = "batch"
  periodic {
    crons     = ["0 3 L * *", "0 0 15W * *", "0 0 * * 5L", "0 0 * January Monday", "0 0 * * MON-FRI"]
    time_zone = "America/Argentina/Buenos_Aires"
  }
  constraint {
    attribute = "${attr.nomad.version}"
    operator  = "semver"
    value     = ">= 1.0.0-beta.1"
  }
  constraint {
    attribute = "${attr.kernel.version}"
    operator  = "version"
    value     = ">= v4.19, < v7"
  }
  constraint {
    attribute = "${node.unique.name}"
    operator  = "regexp"
    value     = "(?i)^(?P<role>worker|edge)-[a-zA-Z0-9]+\\d{2}\\w[[:alpha:]]\\p{Greek}\\x41$"
  }
  constraint {
    attribute = "${meta.rack}"
    operator  = "distinct_property"
    value     = "2"
  }
  affinity {
    attribute = "${meta.features}"
    operator  = "set_contains_any"
    value     = "ssd,gpu"
  }
  group "reports" {
    task "render" {
      driver      = "exec"
      kill_signal = "SIGURG"
      config { command = "local/run" }
      artifact {
        source = "https://files.example/run"
        mode   = "dir"
        options { checksum = "md5:0123456789ABCDEF0123456789ABCDEF" }
      }
      artifact {
        source = "https://files.example/data"
        options { checksum = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855" }
      }
      template {
        data          = "{{ env \"HOME\" }}"
        destination   = "secrets/settings.env"
        change_mode   = "signal"
        change_signal = "SIGVTALRM"
      }
    }
  }
}
