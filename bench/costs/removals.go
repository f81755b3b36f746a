// This file defines the rows for purges, expiry and schedules.

package main

func removalRows() {
}
