// This file defines the rows for accounts, mappings, tracing and link events.

package main

func accountRows() {
}
