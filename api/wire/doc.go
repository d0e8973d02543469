// Package wire has the paths, requests and responses of the admin API.
//
// The OpenAPI description is generated from these types, and takes the names of its schemas from them. So renaming one breaks generated
// clients.
package wire
