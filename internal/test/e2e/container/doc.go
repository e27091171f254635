// Package container tests the container image: it runs the commands in docs/how-to/containers.md, each on its host.
//
// It contains only tests. Hosts are network namespaces, so the tests need root. By default there is no container
// engine: testdata/docker.sh unpacks the image and runs its binaries with its settings. With -docker each host has its
// own Docker engine, and the examples in configs/deploy run too; `make long containers` does that.
package container
