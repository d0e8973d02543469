package server

import "testing"

func TestATeamsUpstreamHasItsOwnOAuthClient(t *testing.T) {
	for name, readsDocuments := range map[string]bool{"dynamic registration": false, "metadata document": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := launch(t)
			p := newPeople(t, onlyModernEra, f)
			if reader := newBrowser(t, p.idp, f).client; readsDocuments {
				p.at.configure(func(i *issuer) {
					i.Document = func(id string) (string, error) { return readDocument(&reader.Client, id) }
				})
			}
			alice := p.token("corp#alice")
			refreshes := func() {
				p.at.configure(func(i *issuer) { i.Families[len(i.Families)-1].Access = "access-that-nobody-has" })
				p.assertServed(alice.Token)
			}
			connect := func() (client string) {
				newBrowser(t, p.idp, f).connect("/connect/crm")
				return p.at.last().Client
			}
			central := connect()
			p.apply("Team", "teams/sales", `{"owns":["upstream/crm"]}`)
			refreshes()
			own := connect()
			refreshes()
			assertThat(t, "a client for the team", own != central, own)
			assertThat(t, "the team to keep its client", connect() == own)
		})
	}
}
