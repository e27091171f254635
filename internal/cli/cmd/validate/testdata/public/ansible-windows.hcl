server = false
datacenter = "dc1"
data_dir = "c:\\consul"
ui = true
log_level = "INFO"
enable_syslog = true
log_file = "c:\\consul\\log"
retry_join = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
advertise_addr = "{{ GetInterfaceIP \"Ethernet 2\" }}"
connect {
  enabled = true
}
verify_incoming = false
verify_outgoing = true
verify_server_hostname = true
ca_file = "certs/ca.pem"
auto_encrypt {
  tls = true
}
