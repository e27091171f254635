# Plain services, a sidecar and three gateways. The sidecar tasks stand in for Envoy.
job "demo" {
  group "plain" {
    network {
      port "http" {}
    }
    service {
      name = "plain"
      port = "http"
      tags = ["v1"]
      check {
        type     = "tcp"
        interval = "1s"
        timeout  = "1s"
      }
    }
    task "app" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["3600"]
      }
      service {
        name = "worker"
        check {
          type     = "script"
          command  = "/bin/true"
          interval = "1s"
          timeout  = "30s"
        }
      }
      template {
        destination = "local/rendered"
        change_mode = "noop"
        data        = "{{ key \"apps/greeting\" }}{{ range service \"worker\" }} {{ .Name }}{{ end }}"
      }
    }
  }
  group "web" {
    network {
      mode = "bridge"
    }
    service {
      name = "web"
      port = "8080"
      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = "plain"
              local_bind_port  = 9191
            }
          }
        }
        sidecar_task {
          driver = "raw_exec"
          config {
            command = "/bin/sleep"
            args    = ["3600"]
          }
        }
      }
    }
    task "app" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["3600"]
      }
    }
  }
  group "ingress" {
    network {
      mode = "host"
      port "in" {
        static = 8081
      }
    }
    service {
      name = "ingress"
      port = "in"
      connect {
        gateway {
          proxy {}
          ingress {
            listener {
              port     = 8081
              protocol = "tcp"
              service {
                name = "web"
              }
            }
          }
        }
        sidecar_task {
          driver = "raw_exec"
          config {
            command = "/bin/sleep"
            args    = ["3600"]
          }
        }
      }
    }
  }
  group "terminating" {
    network {
      mode = "bridge"
    }
    service {
      name = "terminating"
      connect {
        gateway {
          proxy {}
          terminating {
            service {
              name = "plain"
            }
          }
        }
        sidecar_task {
          driver = "raw_exec"
          config {
            command = "/bin/sleep"
            args    = ["3600"]
          }
        }
      }
    }
  }
  group "mesh" {
    network {
      mode = "bridge"
      port "wan" {}
    }
    service {
      name = "mesh"
      port = "wan"
      connect {
        gateway {
          proxy {}
          mesh {}
        }
        sidecar_task {
          driver = "raw_exec"
          config {
            command = "/bin/sleep"
            args    = ["3600"]
          }
        }
      }
    }
  }
}
