package differential

// areas maps the names for -area to the generators.
var areas = map[string]func(*generator){
	"agent":      generateAgent,
	"catalog":    generateCatalog,
	"coordinate": generateCoordinates,
	"event":      generateEvents,
	"http":       generateHTTP,
	"kv":         generateKV,
	"session":    generateSessions,
	"txn":        generateTransactions,
}
