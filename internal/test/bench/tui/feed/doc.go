// Package feed tests and measures the dashboard's source with real agents. Its tests check
// that every section shows the data of the cluster, both by the change stream and by blocking
// queries. [Run] measures the time until a change is visible.
//
// It starts agents as processes and uses only their HTTP API.
package feed
