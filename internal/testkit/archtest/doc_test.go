// Package archtest enforces the architecture in docs/contributing/design.md. It parses the files of the module and
// compares them with the tables in table_test.go. It has only tests.
//
// A new package, import, library or use of the system clock fails the tests until it has a row in those tables, with
// its reason. A row that is no longer needed fails them too.
package archtest
