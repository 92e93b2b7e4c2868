package server

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/certs"
)

// The values of TLS.Mode.
const (
	TLSRequire = "require"
	TLSPrefer  = "prefer"
)

// TLS is the part of a node's file about its certificate. Without it the node speaks plaintext.
type TLS struct {
	// Directory has ca.crt, tls.crt and tls.key, and is relative to the node's file. Its files may be replaced while the node runs.
	Directory string `toml:"directory"`
	// Mode is TLSRequire (the default), or TLSPrefer for a running cluster that is being switched over: then the node also takes
	// plaintext, and speaks it to nodes that do not understand TLS yet.
	Mode string `toml:"mode,omitempty"`
	// Administrators are users who may always do everything, whatever the cluster knows about them.
	Administrators []string `toml:"administrators,omitempty"`
}

// relativeTo finishes what was read from a file in a directory.
func (t *TLS) relativeTo(directory string) {
	if t == nil {
		return
	}
	plainWords(&t.Mode)
	if t.Directory != "" && !filepath.IsAbs(t.Directory) {
		t.Directory = filepath.Join(directory, t.Directory)
	}
}

func (t *TLS) validate() error {
	if t == nil {
		return nil
	}
	if t.Directory == "" {
		return fmt.Errorf("%w: [tls] has no directory", ErrConfig)
	}
	if t.Mode != "" && t.Mode != TLSRequire && t.Mode != TLSPrefer {
		return fmt.Errorf("%w: mode in [tls] is %q, need %s or %s", ErrConfig, t.Mode, TLSRequire, TLSPrefer)
	}
	for _, name := range t.Administrators {
		if err := certs.CheckUser(name); err != nil {
			return fmt.Errorf("%w: administrators in [tls]: %w", ErrConfig, err)
		}
	}
	return nil
}

// String returns what two replicas of one process have to agree on.
func (t *TLS) String() string {
	if t == nil {
		return ""
	}
	mode := t.Mode
	if mode == "" {
		mode = TLSRequire
	}
	return strings.Join(append([]string{filepath.Clean(t.Directory), mode}, t.administrators()...), " ")
}

// administrators returns the names, sorted and without duplicates.
func (t *TLS) administrators() []string {
	if t == nil {
		return nil
	}
	return slices.Compact(slices.Sorted(slices.Values(t.Administrators)))
}

func (t *TLS) prefers() bool { return t != nil && t.Mode == TLSPrefer }

// openCertificates opens the node's identity directory, if its files name one.
func (n *RunningNode) openCertificates() error {
	if n.process.tls == nil {
		return nil
	}
	cluster, err := n.replicas[0].config.ClusterID()
	if err != nil {
		return err
	}
	if n.certificates, err = certs.Open(n.process.tls.Directory, n.options.Logger); err == nil {
		err = n.certificates.CheckNode(cluster, n.process.address)
	}
	if err != nil {
		return fmt.Errorf("%w: [tls]: %w", ErrConfig, err)
	}
	n.dial = []grpc.DialOption{n.certificates.DialNodes(cluster, n.process.tls.prefers())}
	return nil
}
