// Package api holds what clients and nodes agree on. Nothing in it depends on a node's packages, so other programs can import it. Start
// with the example in package client.
//
//	client       the Go client of the admin API
//	manifest     the resources as users write them; a server is an Upstream
//	wire         the API's paths, requests and responses
//	auditrecord  the record of the audit log
//	policytext   the words in which decisions are explained
//	mcpclient    test calls through the gateway
//	spreadsheet  exports as CSV
package api
