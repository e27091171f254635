package differential

// areas maps the names for -area to the generators.
var areas = map[string]func(*generator){
	"acl":        generateACL,
	"agent":      generateAgent,
	"autopilot":  generateAutopilot,
	"ca":         generateCA,
	"catalog":    generateCatalog,
	"config":     generateConfigEntries,
	"coordinate": generateCoordinates,
	"event":      generateEvents,
	"http":       generateHTTP,
	"intentions": generateIntentions,
	"kv":         generateKV,
	"login":      generateLogin,
	"peering":    generatePeering,
	"query":      generateQuery,
	"session":    generateSessions,
	"txn":        generateTransactions,
}
