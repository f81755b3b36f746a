// This file defines the rows for searches in large streams and buckets.

package main

func searchRows() {
}
