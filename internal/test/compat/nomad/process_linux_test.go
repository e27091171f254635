package nomad

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// runDir holds Nomad's files. It exists only in the test's mount namespace, and is short enough for socket paths.
const runDir = "/run/nomad"

// enterNamespaces runs the test again in new network, mount and PID namespaces, so that nothing outlives it. It returns
// true in that second run.
func enterNamespaces(t *testing.T) bool {
	const inside = "CTL_TEST_IN_NAMESPACE"
	if os.Getenv(inside) == "" {
		args := append([]string{"--net", "--mount", "--pid", "--kill-child", "--mount-proc"}, os.Args...)
		cmd := exec.Command("unshare", args...)
		cmd.Env = append(os.Environ(), inside+"=1", "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return false
	}
	// The new sysfs hides the host's cgroups. The CNI plugins write to /var/lib.
	runCommand(t, "sh", "-ec", `mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /var/lib; mount -t sysfs sysfs /sys
		mkdir `+runDir+`; ip link set lo up; ip link add eth0 type veth peer name eth1
		ip address add 10.7.0.1/24 dev eth0; ip link set eth0 up; ip link set eth1 up`)
	return true
}

// agentConfigs holds the configuration of the Nomad server and client, without the page's consul block.
var agentConfigs = map[string]string{
	"server": `server { enabled = true  bootstrap_expect = 1 }`,
	"client": `ports { http = 5646 }
		plugin "raw_exec" { config { enabled = true  no_cgroups = true } }
		client {
			enabled           = true
			cni_path          = "/usr/lib/cni"
			network_interface = "eth0"
			cpu_total_compute = 8000
			memory_total_mb   = 8000
			options {
				"fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
				"driver.allowlist"     = "raw_exec"
			}
		}`,
}

// nomad is a running Nomad server and client.
type nomad struct{ *cluster }

func startNomad(t *testing.T, c *cluster) nomad {
	t.Setenv("PATH", c.binDir+":"+os.Getenv("PATH"))
	t.Setenv("NOMAD_ADDR", "http://10.7.0.1:4646")
	startNomadAgent(t, c, "server")
	eventually(t, "the Nomad server is healthy", func() error { return c.expectPassing("nomad", 3) })
	startNomadAgent(t, c, "client")
	eventually(t, "the Nomad client is healthy", func() error { return c.expectPassing("nomad-client", 1) })
	return nomad{c}
}

func startNomadAgent(t *testing.T, c *cluster, role string) {
	base := filepath.Join(runDir, role)
	consul := strings.ReplaceAll(pageBlock(t, 2), "SECRET", c.tokens[role])
	must(t, os.WriteFile(base+".hcl", []byte("disable_update_check = true\n"+consul+agentConfigs[role]), 0o600))
	log, err := os.Create(base + ".log")
	must(t, err)
	defer log.Close() // the child has its own descriptor
	cmd := exec.CommandContext(t.Context(), *nomadBinary, "agent", "-config", base+".hcl", "-data-dir", base, "-bind", "10.7.0.1")
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // the context has killed it
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("Nomad %s log:\n%s", role, text[max(0, len(text)-6000):])
		}
	})
}

func (n nomad) runJob(t *testing.T) (proxies []proxy) {
	runCommand(t, *nomadBinary, "job", "run", "-detach", "-consul-token", n.tokens["user"], "testdata/job.hcl")
	eventually(t, "the template is rendered", func() error {
		for _, text := range readTaskFiles(t, "local/rendered") {
			if string(text) == "hello worker" {
				return nil
			}
		}
		return fmt.Errorf("got %q, want hello worker", readTaskFiles(t, "local/rendered"))
	})
	eventually(t, "every proxy has a bootstrap configuration", func() error {
		proxies = nil
		for taskDir, text := range readTaskFiles(t, "secrets/envoy_bootstrap.json") {
			// A container has the allocation's shared directory inside the task directory. Here it is beside it.
			socket := func(path string) string { return "unix://" + filepath.Join(taskDir, "..", path) }
			if strings.HasSuffix(string(text), "\n}\n") {
				proxies = append(proxies, proxy{bootstrap: text, socket: socket})
			}
		}
		if len(proxies) != len(wantResources) {
			return fmt.Errorf("got %d, want %d", len(proxies), len(wantResources))
		}
		return nil
	})
	return proxies
}

// readTaskFiles returns the contents of the file with this name, by the directory of each task that has it.
func readTaskFiles(t *testing.T, name string) map[string][]byte {
	paths, err := filepath.Glob(runDir + "/client/alloc/*/*/" + name)
	must(t, err)
	all := map[string][]byte{}
	for _, path := range paths {
		all[strings.TrimSuffix(path, name)], err = os.ReadFile(path)
		must(t, err)
	}
	return all
}

func (nomad) stopJob(t *testing.T) {
	runCommand(t, *nomadBinary, "job", "stop", "-purge", "-detach", "demo")
}
