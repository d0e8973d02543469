package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// checkSystem refuses the commands that cannot work on the operating system goos. Nodes and hosts rely on file modes, directory locks,
// synced directories, signals and process groups, which Windows lacks.
func checkSystem(goos string, c *cobra.Command) error {
	switch name := strings.Join(commandPath(c), " "); name {
	case "node start", "node join", "node recover", "node mark-rolled-back", "host", "host forget", "demo":
		if goos == "windows" {
			return fmt.Errorf("%q needs Linux or macOS: run it there or in WSL; on Windows, sallyport uses and administers a gateway "+
				"that runs elsewhere", name)
		}
	}
	return nil
}
