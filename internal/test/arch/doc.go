// Package arch tests the import rule and the conventions that neither the compiler nor a linter checks.
// docs/development/architecture.md explains the rule.
//
// libraries.txt lists the directories that may import each third-party library. sleeps.txt, guards.txt and
// uncalled.txt list the exceptions to the tests for real sleeps, timing assumptions and uncalled functions.
package arch
