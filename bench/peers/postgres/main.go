// Command postgres compares viewline with replicated PostgreSQL.
//
//	go run ./postgres --viewline ../../bin/viewline --rows txn1,put1 --pairs 6 --duration 5s
package main

import "github.com/viewline/viewline/bench/peers/internal/loads"

func main() { loads.Main(&loads.Postgres{}) }
