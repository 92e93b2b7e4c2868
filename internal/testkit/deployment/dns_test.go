//go:build e2e && linux

package deployment

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// nameServerAddress is the address of the switch in a namespaces.Network.
const nameServerAddress = "10.213.0.1"

// nameServer is a DNS server with outdated caches. Clients with an odd address see a change only after lag, and the
// others after a quarter of that. Until then a name is unknown, or has its previous address.
type nameServer struct {
	lag time.Duration

	mu      sync.Mutex
	records []record
}

type record struct {
	name, address string // an empty address deletes the name
	since         time.Time
}

func (s *nameServer) set(name, address string, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records = append(s.records, record{name, address, since})
}

func (s *nameServer) lookup(name string, client net.IP) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	lag := s.lag
	if client[len(client)-1]%2 == 0 {
		lag /= 4
	}
	for _, r := range slices.Backward(s.records) {
		if strings.EqualFold(r.name+".", name) && time.Since(r.since) >= lag {
			return r.address
		}
	}
	return ""
}

// serve responds to queries until the socket is closed.
func (s *nameServer) serve(socket *net.UDPConn) {
	for buffer := make([]byte, 1500); ; {
		n, client, err := socket.ReadFromUDP(buffer)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buffer[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		question := m.Questions[0]
		m.Response, m.Authoritative, m.Additionals = true, true, nil
		if address := s.lookup(question.Name.String(), client.IP); address == "" {
			m.RCode = dnsmessage.RCodeNameError
		} else if question.Type == dnsmessage.TypeA {
			m.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
				Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
			}}
		}
		response, _ := m.Pack()
		socket.WriteToUDP(response, client)
	}
}
