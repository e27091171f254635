package agent

import (
	"net/http"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/webui"
)

// webUIMounts returns the handlers of the web UI, and the address to which "/" redirects; none if it is disabled.
func webUIMounts(rt *config.Runtime) (map[string]http.Handler, string) {
	c := rt.Config.UI
	if !c.Enabled && c.Dir == "" {
		return nil, ""
	}
	return webui.Mounts(webui.Settings{
		Path:       c.ContentPath,
		Datacenter: rt.Datacenter,
		Dashboards: c.DashboardURLTemplates,
		Dir:        c.Dir,
	})
}
