// Command sallyport runs and administers the Sallyport MCP gateway. Package cmd/sallyport/cli implements it.
package main

import (
	"os"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli"
)

// These are set by `make build` through -ldflags. If they are empty, Go's build information is used.
var version, commit, date string

func main() { os.Exit(cli.Main(cli.Build{Version: version, Commit: commit, Date: date})) }
