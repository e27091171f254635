package agent

import (
	"fmt"
	"io"
	"net"
	"path"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// printBanner prints the agent's addresses and main settings at startup, in Consul's format.
func printBanner(w io.Writer, rt *config.Runtime, b buildinfo.Info) {
	line := func(name, format string, args ...any) {
		fmt.Fprintf(w, "%24s: %s\n", name, fmt.Sprintf(format, args...))
	}
	fmt.Fprintln(w, "==> Starting ctl agent...")
	line("Version", "%s (compatible with Consul %s)", b.Version, buildinfo.ConsulCompat)
	line("Node name", "%s", rt.NodeName)
	line("Datacenter", "%s", rt.Datacenter)
	line("Server", "%v (Bootstrap: %v)", rt.Server, rt.Server && rt.Expect == 1)
	if rt.ReadReplica {
		line("Read Replica", "true")
	}
	var clients []string
	for _, l := range slices.Concat(rt.HTTP, rt.HTTPS) {
		clients = append(clients, l.Address)
	}
	line("Client Addr", "[%s] (HTTP: %d, HTTPS: %d, DNS: %d)", strings.Join(clients, " "), rt.Ports.HTTP, rt.Ports.HTTPS, rt.Ports.DNS)
	if url := webUIURL(rt); url != "" {
		line("Web UI", "%s", url)
	}
	wan := "off"
	if rt.SerfWAN.IsValid() {
		wan = fmt.Sprint(rt.SerfWAN.Advertise.Port())
	}
	line("Cluster Addr", "%s (LAN: %d, WAN: %s)", net.IP(rt.SerfLAN.Advertise.Addr().AsSlice()), rt.SerfLAN.Advertise.Port(), wan)
	line("Gossip Encryption", "%v", agent.EncryptsGossip(rt))
	rpc := rt.TLS.InternalRPC
	line("TLS", "incoming %s, outgoing %s, verify server hostname: %v", describeTLSMode(rpc.VerifyIncoming, rpc.CertFile != ""), describeTLSMode(rpc.VerifyOutgoing || rpc.VerifyServerHostname, false), rpc.VerifyServerHostname)
	line("Auto-Encrypt-TLS", "%v", rt.AutoEncrypt.TLS || rt.AutoEncrypt.AllowTLS)
	line("ACL Enabled", "%v", rt.ACL.Enabled)
	if rt.DevMode {
		line("Data", "in memory (lost when the agent stops)")
	} else {
		line("Data", "%s", rt.DataDir)
	}
	fmt.Fprintln(w, "\n==> Log data will now stream in as it occurs:")
}

// describeTLSMode describes the TLS mode of incoming or outgoing connections.
func describeTLSMode(verified, hasCert bool) string {
	switch {
	case verified:
		return "verified"
	case hasCert:
		return "possible"
	}
	return "off"
}

// formatDevHint returns the text printed on a terminal once a dev agent is ready: commands to try, with the agent's
// address unless it is the default, and the web UI's URL unless it is empty.
func formatDevHint(program, address, uiURL string) string {
	option := ""
	if address != agentconn.DefaultAddress {
		option = " -http-addr=" + shellquote.Quote(address)
	}
	hint := fmt.Sprintf(`
==> The agent is ready. Press Ctrl-C to stop it. In another terminal, try:

    %[1]s members%[2]s
    %[1]s dash%[2]s

`, program, option)
	if uiURL != "" {
		hint += "    Web UI: " + uiURL + "\n\n"
	}
	return hint
}

// webUIURL returns the URL of the web UI for a browser on the same host, or "" if there is none.
func webUIURL(rt *config.Runtime) string {
	address := localHTTPAddress(rt)
	if !rt.UI.Enabled && rt.UI.Dir == "" || !strings.HasPrefix(address, "http") {
		return ""
	}
	return address + strings.TrimSuffix(path.Join("/", rt.UI.ContentPath), "/") + "/"
}

// localHTTPAddress returns the address of the agent's HTTP API for commands on the same host, or "" if the API is
// disabled.
func localHTTPAddress(rt *config.Runtime) string {
	scheme, listeners := "http://", rt.HTTP
	if len(listeners) == 0 {
		scheme, listeners = "https://", rt.HTTPS
	}
	if len(listeners) == 0 {
		return ""
	}
	if listeners[0].Network == "unix" {
		scheme = "unix://"
	}
	return scheme + listeners[0].LocalDialAddress()
}
