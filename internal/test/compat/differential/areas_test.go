package differential

// areas maps the names for -area to the generators.
var areas = map[string]func(*generator){
	"acl":        generateACL,
	"agent":      generateAgent,
	"catalog":    generateCatalog,
	"coordinate": generateCoordinates,
	"event":      generateEvents,
	"http":       generateHTTP,
	"kv":         generateKV,
	"login":      generateLogin,
	"query":      generateQuery,
	"session":    generateSessions,
	"txn":        generateTransactions,
}
