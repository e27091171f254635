// Package container tests the container image: it runs the commands of docs/how-to/containers.md, each on its machine.
//
// It has only tests. Machines are network namespaces, so the tests need root. Without other options there is no container
// engine: testdata/docker.sh unpacks the image and runs its programs with its settings. With -docker each machine has a
// Docker engine of its own, and the examples in configs/deploy run, too; `make long containers` does that.
package container
