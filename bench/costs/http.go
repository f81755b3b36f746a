// This file defines the rows for the HTTP gateway.

package main

func httpRows() {
}
