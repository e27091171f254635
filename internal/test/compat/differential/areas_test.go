package differential

// areas maps the names for -area to the generators.
var areas = map[string]func(*generator){
	"kv": generateKV,
}
