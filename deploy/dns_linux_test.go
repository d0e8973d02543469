package deploy

import (
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// serveDNS starts a DNS server for the containers. It answers with the addresses that the function lookup returns, or else with NXDOMAIN.
func (n *network) serveDNS(lookup func(name string) []netip.Addr) {
	conn, err := net.ListenPacket("udp", netip.AddrPortFrom(n.host, 53).String())
	check(n.t, err)
	n.t.Cleanup(func() { conn.Close() })
	go func() {
		packet := make([]byte, 1500)
		for {
			size, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			var query dnsmessage.Message
			if query.Unpack(packet[:size]) != nil || len(query.Questions) != 1 {
				continue
			}
			answer, err := dnsAnswer(query, lookup(strings.TrimSuffix(query.Questions[0].Name.String(), ".")))
			if err != nil {
				n.t.Error(err)
			}
			_, _ = conn.WriteTo(answer, from) // The error is ignored, because the test may have stopped the container that sent the query.
		}
	}()
}

func dnsAnswer(query dnsmessage.Message, addrs []netip.Addr) ([]byte, error) {
	answer := dnsmessage.Message{Header: dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true}, Questions: query.Questions}
	if len(addrs) == 0 {
		answer.RCode = dnsmessage.RCodeNameError
	}
	if question := query.Questions[0]; question.Type == dnsmessage.TypeA {
		for _, addr := range addrs {
			answer.Answers = append(answer.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
				Body:   &dnsmessage.AResource{A: addr.As4()},
			})
		}
	}
	return answer.Pack()
}
