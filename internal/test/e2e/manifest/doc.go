// Package manifest tests manifest documents against a real agent: every state that they can describe, and clients that
// change the same objects concurrently.
package manifest
