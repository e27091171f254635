package e2e

import (
	"path/filepath"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationAlerts tests configs/monitoring and `ctl init -prometheus` with a real Prometheus: no alert fires at
// rest, each fires for its fault, and every query of the dashboard returns data.
func TestIntegrationAlerts(t *testing.T) {
	t.Parallel()
	testenv.RequireNamespaces(t)
	for _, program := range []string{"prometheus", "promtool", "jq"} {
		testenv.RequireProgram(t, program)
	}
	monitoring, err := filepath.Abs("../../../configs/monitoring")
	if err != nil {
		t.Fatal(err)
	}
	runOnNewCluster(t, binaryDir(t), "alerts.sh", "MONITORING="+monitoring)
}
