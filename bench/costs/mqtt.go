// This file defines the rows for MQTT.

package main

func mqttRows() {
}
