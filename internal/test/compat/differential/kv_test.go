package differential

// keyNames has keys that the token "app" can write, only read, and not read.
var keyNames = []string{"a", "ab", "a/b", "app/", "app/x", "app/x/y", "app/X", "app/secret"}

// key returns a key as it appears in a path, now and then an unusual one.
func (g *generator) key() string {
	if g.chance(5) {
		return g.pick("", "a%20b", "a%2Fb", "%C3%A9", "a+b", "a%3Fb", "a%25", "a.", "app/x/")
	}
	return g.pick(keyNames...)
}

func (g *generator) keyPrefix() string {
	return g.pick("", "", "a", "a/", "app", "app/", "app/x", "app/s", "z")
}

// casParam returns ?cas with an index that is current, stale, zero or malformed.
func (g *generator) casParam(key string) string {
	if g.chance(60) {
		g.add("GET /v1/kv/%s", nil, key).as(management).save("key")
	}
	if g.chance(10) {
		return g.pick("cas", "cas=", "cas=x", "cas=-1", "cas=18446744073709551616")
	}
	return g.pick("cas=0", "cas=1", "cas={{key.0.ModifyIndex}}", "cas={{key.0.ModifyIndex}}", "cas={{key.0.CreateIndex}}")
}

func generateKV(g *generator) {
	key, value := g.key(), g.pick("", "v1", "v2", `{"a":1}`, "\x00\xff")
	flags := g.maybe(30, "flags=42", "flags=42", "flags=0", "flags=18446744073709551615", g.pick("flags=-1", "flags=x", "flags="))
	switch n := g.IntN(100); {
	case n < 25:
		g.add("PUT /v1/kv/%s", value, key).query(flags)
	case n < 35:
		cas := g.casParam(key)
		g.add("PUT /v1/kv/%s?%s", value, key, cas).query(flags, g.maybe(5, "acquire="+unusedID, "release="))
	case n < 55:
		g.add("GET /v1/kv/%s", nil, key).query(g.maybe(20, "raw", "raw=false", "separator=/"), g.readOptions())
	case n < 70:
		g.add("GET /v1/kv/%s?recurse", nil, g.keyPrefix()).query(g.maybe(15, "raw", "separator=/", "keys"), g.readOptions())
	case n < 85:
		separator := g.maybe(50, "separator=/", "separator=/", "seperator=/", "separator=x", "separator=", "separator=pp")
		g.add("GET /v1/kv/%s?keys", nil, g.keyPrefix()).query(separator, g.maybe(5, "raw"), g.readOptions())
	case n < 91:
		g.add("DELETE /v1/kv/%s", nil, key)
	case n < 97:
		cas := g.casParam(key)
		g.add("DELETE /v1/kv/%s?%s", nil, key, cas)
	default:
		g.add("DELETE /v1/kv/%s?recurse", nil, g.keyPrefix()).query(g.maybe(10, "cas=0"))
	}
}
