// This file defines the rows for monitoring endpoints and system requests.

package main

func monitoringRows() {
}
