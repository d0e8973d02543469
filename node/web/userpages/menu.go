package userpages

import "github.com/sallyport-gateway/sallyport/node/web/frame"

// menuPathOf returns the path of the menu's entry to which a template belongs. It returns "" for messages and for the steps of a sign-in or
// a consent: those often open in a popup, and ask one question.
func menuPathOf(template string) string {
	switch template {
	case "servers", "setup":
		return PathServers
	case "list", "token", "token_form":
		return PathConnect
	case "calls":
		return PathCalls
	case "approval", "approvals":
		return PathApprovals
	}
	return ""
}

// HasMenu reports whether the page has the console's frame. Otherwise it is a single panel.
func (p page) HasMenu() bool { return p.menuPath != "" }

// Navigation returns the menu as the frame shows it.
func (p page) Navigation() frame.Menu {
	links := []frame.Link{
		{Label: "Servers", Path: PathServers, Icon: frame.IconServers},
		{Label: "Your connections", Path: PathConnect, Icon: frame.IconPerson},
		{Label: "Recent calls", Path: PathCalls, Icon: frame.IconActivity},
		{Label: "Approvals", Path: PathApprovals, Icon: frame.IconShield},
	}
	for i := range links {
		links[i].IsCurrent = links[i].Path == p.menuPath
	}
	return frame.Menu{Label: "Account", Links: links}
}
