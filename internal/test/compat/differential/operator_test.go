package differential

import "testing"

const (
	caPath        = "/v1/connect/ca/configuration"
	autopilotPath = "/v1/operator/autopilot/configuration"
)

// generateCA changes no key settings, because roots cannot be removed again.
func generateCA(g *generator) {
	// Consul adds a missing IntermediateCertTTL to its stored configuration at a random later time.
	config := object{"IntermediateCertTTL": g.pick("8760h", "8760h", "300h", "525600m", "1h")}
	g.set(config, 60, "LeafCertTTL", "72h", "24h", "90m", 7200e9, "59m", "9000h", "x", "", nil, true)
	g.set(config, 30, "RootCertTTL", "87600h", "9000h", "10h", nil)
	g.set(config, 25, "CSRMaxPerSecond", 50, 0, 7.5, "20", "", -1, "x")
	g.set(config, 25, "CSRMaxConcurrent", 0, 2, "3", -1, 1.5, "x")
	g.set(config, 15, "PrivateKeyType", "ec", "ec", "dsa", "EC", "")
	g.set(config, 15, "PrivateKeyBits", 256, "256", 255, 0)
	g.set(config, 5, "PrivateKey", "", "x")
	g.set(config, 15, g.pick("RotationPeriod", "Unknown"), "2160h", 1, []any{"a"}, object{"a": "b"})
	body := object{"Provider": "consul", "Config": config}
	g.set(body, 5, "Provider", "x", "Consul")
	g.set(body, 10, "ForceWithoutCrossSigning", true, false, "x")
	g.set(body, 5, "State", object{}, object{"a": "b"}, nil)
	g.set(body, 3, "Unknown", 1)
	g.add("PUT "+caPath, body)
	g.add("GET "+caPath, nil).query(g.readOptions())
}

func generateAutopilot(g *generator) {
	body := object{}
	g.set(body, 40, "CleanupDeadServers", true, false)
	g.set(body, 40, "LastContactThreshold", "1s", "300ms", 5e8, "0s", "-1s", "soon")
	g.set(body, 40, "ServerStabilizationTime", "5s", "1m", 0, nil)
	g.set(body, 40, "MaxTrailingLogs", 100, 0, -1)
	g.set(body, 20, "MinQuorum", 0, 3)
	g.set(body, 20, "RedundancyZoneTag", "", "zone")
	g.set(body, 20, "DisableUpgradeMigration", true, false)
	g.set(body, 20, "UpgradeVersionTag", "", "version")
	g.add("GET "+autopilotPath, nil).as(management).save("autopilot")
	g.add("PUT "+autopilotPath, g.mutate(10, body)).query(g.maybe(30, "cas={{autopilot.ModifyIndex}}", "cas=0", "cas=1", "cas=x"))
	g.add("GET "+autopilotPath, nil).query(g.readOptions())
}

func generatePeering(g *generator) {
	name := g.pick("east", "west")
	body := object{"PeerName": name}
	g.set(body, 10, "PeerName", "", "A_b", "-a")
	g.set(body, 40, "Meta", object{"team": "shop"}, object{}, object{"consul-x": "y"}, object{"a b": "c"}, object{"": "c"})
	g.set(body, 10, "Partition", "", "default", "other")
	switch n := g.IntN(100); {
	case n < 45:
		g.set(body, 20, "ServerExternalAddresses", []any{"192.0.2.1:8503"}, []any{"192.0.2.1"}, []any{})
		g.add("POST /v1/peering/token", g.mutate(5, body)).volatile("PeeringToken")
	case n < 55:
		g.set(body, 80, "PeeringToken", "", "%", "e30=")
		g.add("POST /v1/peering/establish", body)
	case n < 80:
		g.add("GET /v1/peering/%s", nil, name).query(g.readOptions()).as(management) // Consul retries a denial for seconds
	case n < 95:
		g.add("GET /v1/peerings", nil).as(management).unordered("").eventually()
	default:
		g.add("DELETE /v1/peering/%s", nil, "unknown")
	}
}

func resetCA(t *testing.T, c *cluster) {
	c.mustSend(t, serverName, "PUT "+caPath, `{"Provider":"consul","Config":{"IntermediateCertTTL":"8760h"}}`)
}

func resetAutopilot(t *testing.T, c *cluster) { c.mustSend(t, serverName, "PUT "+autopilotPath, "{}") }

func deletePeerings(t *testing.T, c *cluster) {
	for _, p := range getJSON[[]listed](t, c, serverName, "/v1/peerings") {
		c.mustSend(t, serverName, "DELETE /v1/peering/"+p.Name, "")
	}
	c.await(t, serverName, "/v1/peerings", "[]")
}
