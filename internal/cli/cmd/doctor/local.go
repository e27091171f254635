package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli/cmd/validate"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	consulapi "github.com/hashicorp/consul/api"
)

// localHost is the state of this host, checked against its agent's configuration.
type localHost struct {
	paths     []string
	rt        *config.Runtime // nil if the configuration is not valid
	findings  []finding
	unchecked []string
}

// loadLocalConfig reads the configuration as the agent does.
func loadLocalConfig(paths []string) *localHost {
	l := &localHost{paths: paths}
	sources, warnings, err := hclfile.ReadPaths(hclfile.OS{}, paths, "")
	l.addConfigWarnings(warnings)
	if err != nil {
		l.addConfigErrors(err)
		return l
	}
	conf, warnings, err := config.Load(config.Input{Sources: sources})
	l.addConfigWarnings(warnings)
	if err != nil {
		l.addConfigErrors(err)
		return l
	}
	rt, warnings, err := conf.Resolve(config.LocalHost())
	l.addConfigWarnings(warnings)
	if err == nil {
		warnings, err = validate.CheckContents(rt)
		l.addConfigWarnings(warnings)
	}
	if err != nil {
		l.addConfigErrors(err)
		return l
	}
	l.rt = rt
	return l
}

func (l *localHost) formatConfigPaths() string { return strings.Join(l.paths, ", ") }

// addConfigWarnings adds a note for each warning that the agent would log at startup.
func (l *localHost) addConfigWarnings(warnings []config.Warning) {
	for _, w := range warnings {
		l.findings = append(l.findings, finding{
			note, "config", w.Key, upperFirst(w.Text), []string{(config.Problem{Where: w.Where, Key: w.Key, What: "the agent logs this warning at startup"}).String()},
			"No action is needed if this is intended.",
		})
	}
}

func upperFirst(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// addConfigErrors adds a finding for each problem in err.
func (l *localHost) addConfigErrors(err error) {
	var problems config.Problems
	if !errors.As(err, &problems) {
		problems = config.Problems{{What: err.Error()}}
	}
	for _, p := range problems {
		f := finding{
			critical, "config", p.Key, "The configuration is invalid and prevents the agent from starting.",
			[]string{config.Problem{Where: p.Where, Key: p.Key, What: p.What}.String()},
			"Correct the configuration, then run `ctl validate " + strings.Join(l.paths, " ") + "`.",
		}
		if p.Do != "" {
			f.Fix = upperFirst(p.Do) + "."
		}
		l.findings = append(l.findings, f)
	}
	l.unchecked = append(l.unchecked, "local ports and data directory: the configuration in "+l.formatConfigPaths()+" is invalid")
}

// httpAPIAddresses returns the addresses at which this host can reach the agent's HTTP API.
func (l *localHost) httpAPIAddresses() []string {
	if l.rt == nil {
		return nil
	}
	for _, kind := range []struct {
		scheme    string
		listeners []config.Listener
	}{{"http://", l.rt.HTTP}, {"https://", l.rt.HTTPS}} {
		if len(kind.listeners) == 0 {
			continue
		}
		at := kind.listeners[0]
		if at.Network == "unix" {
			return []string{"unix://" + at.Address}
		}
		return []string{kind.scheme + at.LocalDialAddress()}
	}
	return nil
}

// checkPortsAndDisk checks this host. c holds the agents' reports, which may include the local agent's.
func (l *localHost) checkPortsAndDisk(c *clusterState) {
	if l.rt == nil {
		return
	}
	localAgent := l.findLocalAgent(c)
	l.checkPortsAvailable(localAgent, c)
	if localAgent == nil || localAgent.diagnosis == nil {
		l.checkDataDir()
	}
}

// findLocalAgent returns the view of the agent with this configuration, or nil if it was not queried or did not
// respond.
func (l *localHost) findLocalAgent(c *clusterState) *agentView {
	for _, v := range c.reachableViews() {
		if v.nodeName() == l.rt.NodeName && v.settings.serfAddr == l.rt.SerfLAN.Bind.String() {
			return v
		}
	}
	return nil
}

// listenAddr is an address that the agent listens on.
type listenAddr struct {
	key     string // setting that changes it
	network string // tcp, udp or unix
	address string
}

// listenAddrs returns all addresses that the agent listens on according to its configuration.
func (l *localHost) listenAddrs() []listenAddr {
	rt := l.rt
	var list []listenAddr
	both := func(key, address string) {
		list = append(list, listenAddr{key, "tcp", address}, listenAddr{key, "udp", address})
	}
	if rt.Server {
		list = append(list, listenAddr{"ports.server", "tcp", rt.RPC.Bind.String()})
	}
	both("ports.serf_lan", rt.SerfLAN.Bind.String())
	if rt.SerfWAN.IsValid() {
		both("ports.serf_wan", rt.SerfWAN.Bind.String())
	}
	for _, kind := range []struct {
		key       string
		listeners []config.Listener
	}{{"ports.http", rt.HTTP}, {"ports.https", rt.HTTPS}} {
		for _, at := range kind.listeners {
			list = append(list, listenAddr{kind.key, at.Network, at.Address})
		}
	}
	for _, at := range rt.DNS {
		both("ports.dns", at.Address)
	}
	return list
}

// checkPortsAvailable tries to listen on every port. A port in use is attributed to the agent if the agent responds. If
// an unidentified process responds, the port is left unchecked.
func (l *localHost) checkPortsAvailable(localAgent *agentView, c *clusterState) {
	apiRejected := slices.ContainsFunc(c.views, func(v *agentView) bool {
		var status consulapi.StatusError
		return errors.As(v.err, &status) && slices.Contains(l.httpAPIAddresses(), v.address)
	})
	for _, p := range l.listenAddrs() {
		err := p.tryListen()
		at := fmt.Sprintf("%s %s (%s)", p.network, p.address, p.key)
		f := finding{Severity: critical, Check: "port", Subject: p.address + "/" + p.network}
		switch {
		case err == nil, errors.Is(err, syscall.EADDRINUSE) && localAgent != nil:
			continue
		case errors.Is(err, syscall.EADDRINUSE) && apiRejected:
			l.unchecked = append(l.unchecked, at+" is in use, possibly by this agent (could not confirm: the agent's HTTP API "+
				"rejected the request)")
			continue
		case errors.Is(err, syscall.EADDRINUSE):
			f.Summary = fmt.Sprintf("Port %s is in use by another process.", at)
			f.Fix = fmt.Sprintf("Find the process (run `ss -lnp -A %s` as root) and stop it, or change %s.", p.network, p.key)
			f.Evidence = []string{err.Error(), l.describeSilentLocalAgent()}
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			f.Summary = fmt.Sprintf("Address %s is not available on this host.", at)
			f.Fix = fmt.Sprintf("Change bind_addr, client_addr or %s. Run `ip address` to list this host's addresses.", p.key)
			f.Evidence = []string{err.Error()}
		default: // usually a missing permission, which the agent's user may have
			l.unchecked = append(l.unchecked, at+": "+err.Error())
			continue
		}
		l.findings = append(l.findings, f)
	}
}

func (l *localHost) describeSilentLocalAgent() string {
	if at := l.httpAPIAddresses(); len(at) > 0 {
		return fmt.Sprintf("no agent named %s is responding at %s", l.rt.NodeName, at[0])
	}
	return "the agent that uses this configuration was not queried"
}

// tryListen listens on the address and closes it again.
func (p listenAddr) tryListen() error {
	switch p.network {
	case "udp":
		c, err := net.ListenPacket("udp", p.address)
		if err != nil {
			return err
		}
		return c.Close()
	case "unix":
		c, err := net.Dial("unix", p.address) // a socket file without a listener is no problem
		if err != nil {
			return nil
		}
		return errors.Join(c.Close(), &net.OpError{Op: "listen", Net: "unix", Err: syscall.EADDRINUSE})
	default:
		c, err := net.Listen("tcp", p.address)
		if err != nil {
			return err
		}
		return c.Close()
	}
}

// checkDataDir measures the disk here if the agent does not report it.
func (l *localHost) checkDataDir() {
	dir := l.rt.DataDir
	if _, err := os.Stat(dir); l.rt.DevMode || dir == "" || errors.Is(err, fs.ErrNotExist) {
		return // the agent creates it
	}
	d := &api.DataDirInfo{Path: dir}
	usage, err := disk.UsageOf(dir)
	if err == nil {
		d.FreeBytes, d.TotalBytes = usage.Free, usage.Total
	}
	took, err := disk.MeasureFsync(dir)
	switch {
	case errors.Is(err, fs.ErrPermission):
		l.unchecked = append(l.unchecked, fmt.Sprintf("data directory: the current user cannot write to %s; run doctor as the "+
			"agent's user or as root", dir))
		return
	case err != nil:
		d.Error = err.Error()
	default:
		seconds := took.Seconds()
		d.FsyncSeconds = &seconds
	}
	l.findings = append(l.findings, diskFindings(l.rt.NodeName, "this host", l.rt.Server, d)...)
}
