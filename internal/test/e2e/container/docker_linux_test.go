package container

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// startEngines starts a Docker engine on each host and loads the image.
func (s *testEnv) startEngines(archive string) {
	for i, m := range hosts {
		dir := filepath.Join(s.dir, m.name)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			s.Fatal(err)
		}
		log, err := os.Create(filepath.Join(dir, "docker.log"))
		if err != nil {
			s.Fatal(err)
		}
		defer log.Close() // the engine has its own descriptor
		host := "unix://" + dir + "/docker.sock"
		engine := exec.Command("unshare", "--uts", "--mount", "sh", "-c", `hostname "$0" && exec dockerd "$@"`, m.name,
			"--iptables=false", "--bridge=none", "--storage-driver=vfs", // these work on every kernel
			"--data-root="+dir+"/data", "--exec-root="+dir+"/run", "--pidfile="+dir+"/pid", "--host="+host)
		engine.Stdout, engine.Stderr = log, log
		if err := s.network.Spawn(i, engine); err != nil {
			s.Fatal(err)
		}
		s.Cleanup(func() {
			// This also stops its containers. An error means that the engine has exited.
			_ = engine.Process.Signal(os.Interrupt)
			_ = engine.Wait()
		})
		s.env = append(s.env, append(os.Environ(), "DOCKER_HOST="+host))
		s.runCommand(&i, "", "sh", "-c", "until docker info; do sleep 0.2; done >/dev/null 2>&1")
		s.runCommand(&i, "", "docker", "load", "-i", archive)
	}
}

// testCompose starts the Docker Compose example twice: the second time its containers have the data, and possibly
// different addresses.
func (s *testEnv) testCompose() {
	const on = 0
	file, err := filepath.Abs("../../../../configs/deploy/compose.yaml")
	if err != nil {
		s.Fatal(err)
	}
	hostIndex := on
	do := func(line string) string {
		return s.runCommand(&hostIndex, "docker compose -f "+file+" "+line+"\n", "bash", "-e")
	}
	defer do("down --volumes")
	do("up -d --wait")
	do("exec client ctl wait 'members>=4'")
	do("exec client ctl kv put colour blue")
	do("down")
	do("up -d --wait")
	do("exec client ctl wait 'members>=4'")
	if got := strings.TrimSpace(do("exec client ctl kv get colour")); got != "blue" {
		s.Errorf("after a restart of all containers the key is %q, want blue", got)
	}
}
