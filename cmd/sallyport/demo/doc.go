// Package demo implements `sallyport demo`. It runs three nodes, an identity provider and three MCP servers in one process on loopback, and
// prints a guided tour. The tour checks each of its claims, by asking the MCP servers what they received.
package demo
