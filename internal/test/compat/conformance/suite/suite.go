// Package suite imports the packages whose tests are run, so that go.mod and go.sum fix their
// versions and those of their dependencies.
package suite

import (
	_ "github.com/hashicorp/consul/api"
	_ "github.com/hashicorp/consul/api/watch"
)
