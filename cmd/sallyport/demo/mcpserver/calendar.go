package mcpserver

import (
	"context"
	"fmt"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// CalendarScope is the OAuth scope that the calendar server requires.
const CalendarScope = "calendar"

// StartCalendar serves per-user calendars until ctx ends or Close is called. list_appointments returns the appointments of the access
// token's subject, and fails for a token that belongs to no user.
func StartCalendar(ctx context.Context, issuer string) (*Server, error) {
	return start(ctx, "calendar", issuer, CalendarScope, func(s *mcp.Server) {
		mcp.AddTool(s, &mcp.Tool{
			Name:        "list_appointments",
			Description: "Lists your appointments for tomorrow.",
			Annotations: &mcp.ToolAnnotations{ReadOnlyHint: true},
		}, listAppointments)
	})
}

type appointment struct {
	At   string `json:"at"`
	What string `json:"what"`
}

type agenda struct {
	Owner        string        `json:"owner" jsonschema:"the subject of this call's access token"`
	Appointments []appointment `json:"appointments"`
}

func listAppointments(_ context.Context, r *mcp.CallToolRequest, _ struct{}) (*mcp.CallToolResult, agenda, error) {
	caller := callerOf(r)
	owner := caller.Subject
	if owner == caller.ClientID {
		return nil, agenda{}, fmt.Errorf("%q has no calendar here: call with a user's token", owner)
	}
	found, ok := map[string][]appointment{
		"ada":   {{"09:30", "The engine, with Charles"}, {"16:00", "Dentist"}},
		"grace": {{"08:00", "Moths, in the relay room"}, {"13:15", "Lunch with Howard"}},
		"kim":   {{"09:00", "Welcome, with IT"}},
	}[owner]
	if !ok {
		found = []appointment{{"10:00", "Team meeting"}}
	}
	return nil, agenda{Owner: owner, Appointments: found}, nil
}
