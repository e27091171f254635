datacenter = "dc1"
data_dir  = "/opt/consul"
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
server = false
bind_addr = "{{ GetInterfaceIP \"ens192\" }}"
connect {
	enabled = true
}
ports {
	grpc = 8502
}
enable_central_service_config = true
log_level = "INFO"
retry_join = [
      "provider=vsphere category_name=example tag_name=consul host=vcenter.example.com user=example password=none insecure_ssl=true"
]
