package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	lookupDelay = 1500 * time.Millisecond
	// nameSuffix turns an IPv4 address into a name that serveNames resolves to that address.
	nameSuffix = ".chaos.test"
	dnsPort    = 53
)

// withResolver makes a command run in a mount namespace of its own, in which /etc/resolv.conf is the given file.
func withResolver(command *exec.Cmd, file string) (err error) {
	const script = `mount --bind "$0" /etc/resolv.conf && exec "$@"`
	wrapper := []string{"unshare", "--mount", "--propagation", "private", "sh", "-c", script, file, command.Path}
	command.Args = append(wrapper, command.Args[1:]...)
	command.Path, err = exec.LookPath("unshare")
	return err
}

// checkPrivateResolver returns an error if withResolver does not work on this system.
func checkPrivateResolver(ctx context.Context) error {
	command := exec.CommandContext(ctx, "true")
	err := withResolver(command, os.DevNull)
	var output []byte
	if err == nil {
		output, err = command.CombinedOutput()
	}
	if err != nil {
		return fmt.Errorf("they need unshare and mount, as root (%w %s)", err, bytes.TrimSpace(output))
	}
	return nil
}

// serveNames responds to each query after lookupDelay, until the socket is closed.
func serveNames(socket net.PacketConn) {
	for buffer := make([]byte, 1500); ; {
		n, client, err := socket.ReadFrom(buffer)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buffer[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		question := m.Questions[0]
		m.Response, m.Authoritative, m.Additionals = true, true, nil
		address, err := netip.ParseAddr(strings.TrimSuffix(question.Name.String(), nameSuffix+"."))
		if err != nil || !address.Is4() {
			m.RCode = dnsmessage.RCodeNameError
		} else if question.Type == dnsmessage.TypeA {
			m.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
				Body:   &dnsmessage.AResource{A: address.As4()},
			}}
		}
		if response, err := m.Pack(); err == nil {
			time.AfterFunc(lookupDelay, func() { _, _ = socket.WriteTo(response, client) }) // the client asks again
		}
	}
}

// joinWithSlowLookups adds a machine that knows the others only by name. Its name server is slow, and listens on the
// loopback of the machine's own network namespace.
func (j *joinedRun) joinWithSlowLookups(ctx context.Context) error {
	if err := j.makeRoom(ctx); err != nil {
		return err
	}
	m, err := j.newMachine()
	if err != nil {
		return err
	}
	resolver := filepath.Join(j.fleet.directory, "resolv.conf")
	if err := os.WriteFile(resolver, []byte("nameserver 127.0.0.1\n"), 0o600); err != nil {
		return err
	}
	var socket net.PacketConn
	err = j.run.network.host(m.id).Do(func() (err error) {
		socket, err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: dnsPort})
		return err
	})
	if err != nil {
		return err
	}
	go serveNames(socket)
	launch := m.Options.Launch
	m.Options.Launch = func(command *exec.Cmd) error {
		if err := withResolver(command, resolver); err != nil {
			return err
		}
		return launch(command)
	}
	names := strings.ReplaceAll(strings.Join(j.Coordinators(), ","), ":", nameSuffix+":")
	j.note("%s: join %s at %s, with lookups of %v", m.name, names, m.Address, lookupDelay)
	j.Replace(nil, m)
	if err = m.Start("--join", names); err == nil {
		limited, cancel := context.WithTimeout(ctx, commitTimeout)
		defer cancel()
		err = j.awaitRegistered(limited, m)
	}
	return errors.Join(err, socket.Close())
}
