package cli

import "github.com/sallyport-gateway/sallyport/node/api"

func userTable(t *table, users []*api.User) {
	t.row("USER", "NAME", "EMAIL", "LAST LOGIN", "AGE", "STATE", "ACCOUNT")
	for _, u := range users {
		state := "active"
		if u.Disabled {
			state = "disabled"
		}
		t.row(u.ID, u.Name, u.Email, formatTime(u.LastLogin), age(u.Created), state, string(u.Account))
	}
}
