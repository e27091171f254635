// Package differential sends the same random requests to Consul and to ctl, and compares the responses.
//
// Each side is a cluster of one server, "s1", and one client agent, "c1", with ACLs that deny by default. A sequence of
// requests starts from an empty state. Every difference that docs/reference/differences-from-consul.md does not accept
// is grouped with others like it, shrunk, and printed as curl commands. Without -consul, ctl is compared with itself.
//
// # Running
//
// `make long differential` runs everything. To work on one area with binaries that you have already built:
//
//	go test ./internal/test/compat/differential -v -run TestDifferential \
//		-consul=/path/to/consul -ctl=/path/to/ctl -area=kv,session -seeds=1,2 -requests=2000
//
// -requests is the total for all seeds. -shrink=0 turns shrinking off, and -show=REGEXP selects the differences to
// shrink and print. With -v, the test prints how often each route returned each status, and how often each rule matched.
// The page is read at run time, so a binary from `go test -c`, run in this directory, picks up new rules.
//
// # Adding a generator
//
// Write a function that adds one request, or a few related ones, in a file of its own, and list it in areas. See
// kv_test.go for an example and generator_test.go for the helpers, the shared names and the tokens.
//
//	g.add("PUT /v1/session/create", object{"Name": g.pick("a", "b")}).save("session1")
//	g.add("GET /v1/session/info/%s", nil, "{{session1.ID}}").query(g.readOptions())
//	g.add("GET /v1/session/list", nil).unordered("")
//
// The format string is the route under which requests are counted. The engine picks a token and an agent unless you
// call as or at. Requests can contain these placeholders, which each side fills in with its own values:
//
//	{{NAME.PATH}}  a member of the last successful response saved as NAME, such as {{key.0.ModifyIndex}}. If there is
//	               none, it is an unused UUID or, if PATH ends in Index, an unused index. An index loses the quotes
//	               around the placeholder, so that it is a number in JSON
//	{{run}}        a number that is new for each run of a sequence, for state that cannot be reset, such as lock delays
//	{{server}}     the server's IP address; {{client}} is the client agent's
//
// Random UUIDs are matched pairwise. Indexes, times, hashes and PEM blocks are compared only for being set. For other
// values that are random in Consul, see request.unordered, request.volatile and request.eventually. If your requests
// create a new kind of state, add a cleaner to reset_test.go.
//
// # Accepting a difference
//
// Add one or more comments to the end of the last cell of the row that describes the difference:
//
//	<!-- diff: route='^GET /v1/kv/' field='\[\]\.LockIndex' consul=^0$ -->
//	<!-- diff: route='^PUT /v1/catalog/register' status=200/400 ctl='name is reserved' -->
//
// A rule is a list of conditions KEY=REGEXP or KEY!=REGEXP, all of which must hold. Put single quotes around an
// expression with spaces, and write | as \|, as everywhere in a table. route is required, and so is status or field.
//
//	route   "METHOD /path?query", with placeholders not filled in
//	body    the request body
//	header  the additional request header, "Name: value"
//	token   the token's name, such as management (whole match)
//	agent   server or client (whole match)
//	after   any earlier request of the sequence, as "METHOD /path?query BODY"
//	status  "CONSUL/CTL", such as 200/400 (whole match); 0 is a closed connection. Without field, the rule accepts
//	        different statuses
//	field   what differs although the statuses are equal (whole match): a JSON path such as [].Service.Tags, "body" for
//	        the whole body, "error" for the error text, or "header.X-Consul-Index"
//	consul  Consul's value of the field, as JSON or "absent"; if the statuses differ, its response body
//	ctl     the same for ctl
//
// A write that succeeds on one side only ends the sequence, because the states now differ. Add then=stop if an accepted
// difference in a field has the same effect. With then=skip, a request that ctl rejects and that matches the rule is
// not sent to Consul, so the sequence can continue. Use it for requests that crash or corrupt Consul. Such requests
// are not counted.
package differential
