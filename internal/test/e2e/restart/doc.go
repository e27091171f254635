// Package restart tests that agents never report existing services and keys as missing while their servers are killed
// and restarted in any order.
//
// An agent must respond with all data or with an error. Given an empty list, 404 or NXDOMAIN, proxies and templates
// would remove all backends. The -rounds flag adds random rounds for a long run.
package restart
