//go:build e2e && linux

package deployment

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// machines is an operator of three machines. db1 is installed from the archive, and the others from the package.
type machines struct {
	*operator
	names []string
}

func TestSystemd(t *testing.T) {
	m := machines{newOperator(t, systemd, "OPERATING.md", "INSTALL.md"), []string{"db1", "db2", "db3"}}
	m.functions = `export VIEWLINE_COORDINATORS=db1:7001,db2:7001,db3:7001; vl() { viewline --identity admin "$@"; }` + "\n"
	m.diagnosis = "for machine in db{1..3}; do on $machine journalctl -u viewline -n 40; done"
	m.step("install the previous release", m.install)
	m.background("viewline gateway --listen 127.0.0.1:7080 --identity trust")
	m.load.connect("127.0.0.1", m.run("vl user add app write: >&2; vl user token app"))
	m.perform(procedure{"upgrade", noFailures, func() {
		m.run("vl upgrade")
		m.copyRelease(*current)
		m.on("db1", strings.Join(m.setup("db1")[:2], "")+"systemctl daemon-reload")
		m.restart()
		require.NotContains(m, m.run("vl status -o json"), `"`+m.versionOf(*previous))
	}})
	m.performShuffled([]procedure{
		{"delete the token", noFailures, func() {
			m.revokeJoinTokens()
			m.run("rm $VIEWLINE_LAB/db?/etc/viewline/token")
			m.restart()
		}},
		{"crash", outage, func() { m.run("for machine in db{1..3}; do on $machine systemctl kill -s KILL viewline; done") }},
		{"stop", noFailures, func() {
			name := m.names[m.random.IntN(3)]
			m.run("vl nodes stop %s:7001; sleep 5", name) // longer than RestartSec
			require.Equal(m, "inactive", m.on(name, "systemctl show -P ActiveState viewline; systemctl start viewline"))
		}},
		{"move the directory", noFailures, func() { m.moveDirectory("db1", "/srv") }},
		{"move the directory home", noFailures, func() { m.moveDirectory("db2", "/home") }},
	})
	m.step("purge", func() {
		m.load.during(m.T, noFailures, func() {
			m.on("db3", "dpkg --purge viewline; test -d /var/lib/viewline/tls")
			require.Equal(m, "inactive", m.on("db3", "systemctl show -P ActiveState viewline"))
		})
	})
}

func (m machines) on(name, script string) string {
	m.Helper()
	return m.run("on %s bash -ex <<'SCRIPT'\n%s\nSCRIPT", name, script)
}

// setup returns the lines that install a machine.
func (m machines) setup(name string) []string {
	script := m.section("Run under systemd", "HOST", name, "--shards", "--backend "+*backend+" --shards")
	return strings.SplitAfter(script, "\n")
}

// copyRelease unpacks the archive, and installs the packages.
func (m machines) copyRelease(release string) {
	m.run(`tar -xzf %s/dist/*.tar.gz -C $VIEWLINE_LAB/db1/root --strip-components 1
		for machine in db2 db3; do
			cp %[1]s/dist/*.deb $VIEWLINE_LAB/$machine/root/viewline.deb
			on $machine dpkg --install viewline.deb
		done`, release)
}

func (m machines) install() {
	m.copyRelease(*previous)
	m.run("viewline nodes token --new | tee $VIEWLINE_LAB/db{1..3}/root/token")
	m.on("db1", strings.Join(m.setup("db1"), ""))
	for _, name := range m.names[1:] {
		m.on(name, strings.Join(m.setup(name)[3:], ""))
	}
	m.await("Every group", "cp -r $VIEWLINE_LAB/db1/var/lib/viewline/users/admin .; vl status")
	m.awaitRedundancy()
	m.run("install -D admin/ca.crt trust/ca.crt")
}

func (m machines) restart() {
	for _, name := range m.names {
		m.on(name, "systemctl restart viewline")
		m.awaitRedundancy()
	}
}

// moveDirectory first changes only the variable, for which the log must name the remedy.
func (m machines) moveDirectory(name, parent string) {
	m.run("vl nodes token --for 1h | on %s install -o viewline -m 400 /dev/stdin /etc/viewline/token", name)
	m.on(name, "install -d -o viewline "+parent+"/first; echo VIEWLINE_DIR="+parent+`/first >>/etc/viewline/viewline.env
		systemctl restart viewline`)
	m.await("ReadWritePaths=", "on "+name+" journalctl -u viewline")
	m.on(name, m.section("Use another data directory", "/srv", parent))
	m.awaitRedundancy()
	require.Empty(m, m.on(name, "ls /var/lib/viewline"))
}
