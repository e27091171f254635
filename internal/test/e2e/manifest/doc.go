// Package manifest tests documents against a real agent: every state that they can describe, and clients that change the
// same objects at the same time.
package manifest
