    datacenter = "dc1"
    data_dir   = "/opt/consul"
    log_level  = "INFO"
    node_name  = "server-1"
    server     =  true
    bootstrap_expect = 3
    retry_join = ["provider=os tag_key=consul-role tag_value=server auth_url=https://auth.example.com user_name=example domain_name=example password=\"none\" region=one"]
    ports {
        http      = -1
        https     = 8501
        grpc      = 8502
        grpc_tls  = 8503
    }
    ui_config {
        enabled = true
    }
    encrypt        = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
    bind_addr      = "0.0.0.0"
    advertise_addr = "{{ GetInterfaceIP \"ens3\" }}"
    client_addr    = "0.0.0.0"
    alt_domain  = "example.internal"
    dns_config {
        enable_truncate = true
        udp_answer_limit = 100
    }
    recursors = ["10.0.0.53","10.0.0.54"]
    ca_file   = "certs/ca.pem"
    cert_file = "certs/agent.pem"
    key_file  = "certs/agent-key.pem"
    verify_incoming = false
    verify_outgoing = false
    verify_server_hostname = true
    acl {
        enabled = false
        default_policy = "deny"
        enable_token_persistence = true
        tokens {
           master = "00000000-0000-0000-0000-000000000000"
        }
    }
    connect {
      enabled = true
    }
