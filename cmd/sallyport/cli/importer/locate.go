package importer

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// Places returns the client configuration files that exist on this machine, starting with those of the project in dir.
func Places(dir string) ([]string, error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil, fmt.Errorf("find the configuration of an MCP client: %w; name the file", err)
	}
	config, err := os.UserConfigDir()
	if err != nil {
		return nil, fmt.Errorf("find the configuration of an MCP client: %w; name the file", err)
	}
	local := cmp.Or(os.Getenv("LOCALAPPDATA"), config)
	var existing []string
	for _, place := range []struct {
		folder string
		files  []string
	}{
		{dir, []string{
			".mcp.json", ".vscode/mcp.json", ".cursor/mcp.json", ".gemini/settings.json", ".codex/config.toml", "opencode.json", "opencode.jsonc",
			".zed/settings.json", ".roo/mcp.json", ".kiro/settings/mcp.json", ".agents/mcp_config.json", ".vs/mcp.json",
		}},
		// Where Claude Desktop is installed as a Windows package, it uses this file instead of the next.
		{local, []string{"Packages/Claude_pzs8sxrjxfjjc/LocalCache/Roaming/Claude/claude_desktop_config.json"}},
		{config, []string{"Claude/claude_desktop_config.json", "Code/User/mcp.json"}},
		{home, []string{
			".claude.json", ".cursor/mcp.json", ".codeium/windsurf/mcp_config.json", ".gemini/settings.json", ".codex/config.toml",
			".copilot/mcp-config.json",
			".config/goose/config.yaml", ".continue/config.yaml", ".config/opencode/opencode.json", ".config/zed/settings.json",
			".lmstudio/mcp.json",
			".gemini/config/mcp_config.json", ".cline/data/settings/cline_mcp_settings.json", ".kiro/settings/mcp.json",
			".config/github-copilot/intellij/mcp.json", ".mcp.json",
		}},
		// On Windows, these clients do not use .config.
		{config, []string{"Block/goose/config/config.yaml", "Zed/settings.json"}},
		{local, []string{"github-copilot/intellij/mcp.json"}},
	} {
		for _, file := range place.files {
			path := filepath.Join(place.folder, filepath.FromSlash(file))
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && !slices.Contains(existing, path) {
				existing = append(existing, path)
			}
		}
	}
	return existing, nil
}

// Read parses the file at path. File references in it are relative to its directory, or to the home directory if they start with ~/.
func Read(path string, options Options) (Result, error) {
	content, err := textfile.ReadFile(path, maxFile)
	if err != nil {
		return Result{}, fmt.Errorf("import: %w", err)
	}
	options.File = func(name string) ([]byte, error) {
		if below, ok := strings.CutPrefix(name, "~/"); ok {
			home, err := os.UserHomeDir()
			if err != nil {
				return nil, err
			}
			name = filepath.Join(home, below)
		}
		if !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(path), name)
		}
		return textfile.ReadFile(name, maxValue)
	}
	result, err := Parse(content, path, options)
	if err == nil && result.Empty() {
		err = errors.New("the file has no MCP servers")
	}
	if err != nil {
		return Result{}, fmt.Errorf("import %s: %w", path, err)
	}
	return result, nil
}

// ReadFirst parses the first of the files that has servers, and also returns its path.
func ReadFirst(places []string, options Options) (string, Result, error) {
	var tried []error
	for _, path := range places {
		result, err := Read(path, options)
		if err == nil {
			return path, result, nil
		}
		tried = append(tried, err)
	}
	if len(tried) == 0 {
		return "", Result{}, fmt.Errorf("import: no MCP client has a configuration in the usual places; name the file: %w", fs.ErrNotExist)
	}
	return "", Result{}, errors.Join(tried...)
}
