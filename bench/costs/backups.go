// This file defines the rows for backups and restores.

package main

func backupRows() {
}
