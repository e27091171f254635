// Package restart tests that agents never report existing services and keys as missing while
// their servers are killed and restarted in any order.
//
// An agent must answer with all data or with an error. With an empty list, 404 or NXDOMAIN,
// proxies and templates would remove all backends. The flag -rounds adds random rounds, for
// a long run.
package restart
