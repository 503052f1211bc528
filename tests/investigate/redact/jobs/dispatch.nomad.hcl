job "encode" {
  type = "batch"
  parameterized {
    payload       = "forbidden"
    meta_required = ["video"]
  }
  group "videos" {
    task "ffmpeg" {
      driver = "docker"
      config { image = "ffmpeg:7" }
      resources {
        device "nvidia/gpu" {
          constraint {
            attribute = "${device.attr.memory}"
            operator  = ">="
            value     = "2 GiB"
          }
        }
      }
    }
  }
}
