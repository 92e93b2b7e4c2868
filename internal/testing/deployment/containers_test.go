//go:build e2e && linux

package deployment

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/buildinfo"
)

const kubernetesDiagnosis = `kubectl get pods,jobs,pvc -o wide; kubectl get events | tail -n 30
	kubectl logs -l app.kubernetes.io/name=viewline --all-containers --prefix --ignore-errors --tail 40`

// containers is an operator who follows CONTAINERS.md.
type containers struct {
	*operator
	root      string // has contrib
	hasToken  bool   // the deployment has a valid join token
	location  string // of the current cluster's backups
	scheduled bool
}

func TestCompose(t *testing.T) {
	c := newContainers(t, compose, *previous)
	c.directory += "/contrib/compose"
	c.diagnosis = "docker compose ps --all; docker compose logs --tail 40"
	c.run("printf 'VIEWLINE_BACKEND=%s\nVIEWLINE_SHARDS=%d\nVIEWLINE_MEMORY_LIMIT=1g' >.env",
		*backend, 2+c.random.IntN(3))
	c.installAndUpgrade(gatewayRestart)
	c.operate()
}

func TestKubernetes(t *testing.T) {
	c := newContainers(t, kubernetes, *previous)
	c.diagnosis = kubernetesDiagnosis
	c.run(`printf '%%s\n' 'backend: %s' 'shards: %d' 'antiAffinity: false' 'resources: {requests: {cpu: 200m}}' >settings.yaml
		jq -n '{apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: {name: "backups"},
			spec: {accessModes: ["ReadWriteOnce"], resources: {requests: {storage: "1Gi"}}}}' | kubectl create -f -`,
		*backend, 2+c.random.IntN(3))
	c.installAndUpgrade(noFailures)
	c.perform(procedure{"change the DNS cache", noFailures, func() {
		c.run("cache-dns %d; echo readinessDelaySeconds: %d >>settings.yaml; configure -f settings.yaml",
			*dnsTTL, *dnsTTL+5)
	}})
	c.operate(
		procedure{"scale", noFailures, c.scale},
		procedure{"enlarge", noFailures, func() {
			c.follow("Enlarge the volumes")
			require.Equal(c, "20Gi 20Gi", c.run(
				"kubectl get sts/viewline pvc/data-viewline-1 -o 'jsonpath={.items[*].spec..requests.storage}'"))
		}},
		procedure{"CA in a Secret", noFailures, func() {
			c.follow("Get the administrator's identity")
			c.run(`kubectl create secret generic ca --from-file admin/ca.crt
				configure --set gateway.caFingerprint=,gateway.caSecret=ca
				configure --set gateway.caSecret=,gateway.caFingerprint=$(identity ca_fingerprint)`)
		}},
		procedure{"short names", noFailures, func() {
			c.run("for name in viewline viewline-1.viewline; do vl --coordinators $name:7001 get a; done")
		}},
	)
}

func newContainers(t *testing.T, engine, release string) *containers {
	c := &containers{operator: newOperator(t, engine, "CONTAINERS.md"), hasToken: true, location: "first"}
	c.root, c.functions = c.directory, c.section("Define the shell functions")
	c.checkOut(release)
	return c
}

func (c *containers) checkOut(release string) {
	c.run("load-image %s/dist/*.oci.tar; rm -rf %s/contrib/helm; cp -r %[1]s/contrib %[2]s", release, c.root)
}

func (c *containers) pick(forCompose, forKubernetes string) string {
	if c.engine == compose {
		return forCompose
	}
	return forKubernetes
}

func (c *containers) installAndUpgrade(tolerated disruption) {
	c.step("install the previous release", func() {
		c.follow("Install", buildinfo.Version, c.versionOf(*previous))
		require.Contains(c, c.run("vl version"), c.versionOf(*previous))
		c.connect()
	})
	c.checkOut(*current)
	c.perform(procedure{"upgrade", tolerated, func() {
		if c.engine == kubernetes { // the previous chart does not have this value
			c.run("echo 'gateway: {plaintext: true}' >>settings.yaml")
		}
		c.follow("Upgrade", "--reset-then-reuse-values", "--reset-then-reuse-values --set gateway.plaintext=true")
		require.NotContains(c, c.run("vl status -o json"), `"`+c.versionOf(*previous))
	}})
}

func (c *containers) connect() {
	c.awaitRedundancy()
	require.Contains(c, c.run("vl status -o json"), `"backend": "`+*backend+`"`)
	c.follow("Create a user")
	gateway := c.pick("echo 127.0.0.1", "kubectl get service viewline-gateway -o jsonpath={.spec.clusterIP}")
	c.load.connect(c.run("%s", gateway), c.run("cat app-token"))
}

// operate runs the procedures that both engines have, and some more.
func (c *containers) operate(more ...procedure) {
	c.perform(procedure{"finish the setup", noFailures, func() { c.follow("Finish the setup") }})
	c.performShuffled(append(more, []procedure{
		{"restart", noFailures, func() {
			c.follow("Restart")
			c.awaitReady()
		}},
		{"leases", noFailures, func() { c.changeSetting("Enable leases", "leases", "true") }},
		{"timeout", noFailures, func() { c.changeSetting("Set the election timeout", "view_change", "1s") }},
		{"delete the token", outage, c.deleteToken},
		{"replace a volume", noFailures, func() {
			c.needToken()
			c.follow("Replace a volume")
		}},
		{"shell", noFailures, c.openShell},
		{"console", noFailures, c.openConsole},
		{"replace the CA", noFailures, func() { c.replaceCA("While serving") }},
		{"replace a leaked CA", outage, func() { c.replaceCA("After a leak") }},
		{"back up", noFailures, c.scheduleBackups},
		{"restore", noFailures, c.restore},
	}...))
	c.step("install this release", func() {
		c.follow("Uninstall")
		c.follow("Install")
		c.awaitLog("founded a new, empty cluster")
		c.connect()
		c.load.commits = 0
		c.load.during(c.T, noFailures, c.awaitReady)
		if c.engine == kubernetes {
			c.serveHTTPS()
		}
	})
	c.step("every command has run", func() {
		for _, b := range c.manual {
			assert.Equal(c, b.isFor(c.engine), c.used[b], b)
		}
	})
}

func (c *containers) awaitReady() {
	c.run("%s", c.pick("roll", "kubectl rollout status statefulset viewline"))
}

func (c *containers) awaitLog(text string) {
	c.await(text, c.pick("docker compose logs node1", "kubectl logs viewline-0"))
}

func (c *containers) changeSetting(title, key, value string) {
	c.follow(title)
	require.Equal(c, value, c.run("vl status -o json | jq -r '[.. | .%s? | strings] | unique[]'", key))
}

// deleteToken then kills all containers. They return with other addresses.
func (c *containers) deleteToken() {
	c.revokeJoinTokens()
	c.hasToken = false
	c.run("%s", c.pick(
		"rm secrets/token; docker compose kill; docker start viewline-node{3,1,2}-1; docker compose up --wait",
		`kubectl delete secret viewline-token; kubectl delete pods --all --now
		kubectl rollout status deployment viewline-gateway`))
	c.awaitReady()
}

func (c *containers) needToken() {
	if !c.hasToken {
		c.follow("Store a new join token")
	}
	c.hasToken = true
}

func (c *containers) scale() {
	c.needToken()
	c.follow("Add nodes")
	require.Contains(c, c.run("vl status"), "viewline-4.")
	c.follow("Remove nodes")
	require.NotRegexp(c, `viewline-[34]\.`, c.run("vl status"))
}

func (c *containers) openShell() {
	others := c.pick("docker inspect -f {{.State.StartedAt}} viewline-node{2,3}-1",
		"kubectl get pod viewline-{1,2} -o jsonpath={..startedAt}")
	before := c.run("%s", others)
	c.follow("Change files in a volume", " sh\n", " sh <<<'touch .edited */node.toml'\n"+
		"if vl version; then echo the node still runs; exit 1; fi\n"+c.section("Copy a volume"))
	c.awaitReady()
	require.FileExists(c, c.directory+"/db1/.edited")
	require.Equal(c, before, c.run("%s", others))
}

func (c *containers) openConsole() {
	var after string
	for command := range strings.Lines(c.section("Open the console", "\\\n", "")) {
		switch {
		case regexp.MustCompile(`console|port-forward`).MatchString(command):
			c.background("while true; do " + strings.TrimSpace(command) + " || sleep 1; done") // either may be first
		case strings.HasPrefix(command, "docker rm"):
			after = command
		default:
			c.run("%s", command)
		}
	}
	c.await("<title>", "curl -fsS --max-time 5 http://127.0.0.1:8080/")
	c.run("%s", after)
}

func (c *containers) replaceCA(title string) {
	c.follow("Get the administrator's identity")
	c.run("%s", c.section("Replace the CA")+c.section(title))
	c.follow("Get the administrator's identity")
	c.run("cmp admin/ca.crt new/ca.crt; rm -r new")
}

func (c *containers) scheduleBackups() {
	if !c.scheduled {
		c.follow("Schedule backups", "first", c.location)
	}
	c.scheduled = true
	c.follow("Scrape the metrics")
	metrics := fmt.Sprintf(`cd prometheus; for address in $(%s); do
		curl -fsS --cacert ca.crt --cert tls.crt --key tls.key --connect-to ::$address: https://localhost:9101/metrics
	done | grep ^viewline_node_backup`, c.pick(
		"docker inspect -f {{.NetworkSettings.Networks.viewline_default.IPAddress}} viewline-node{1,2,3}-1",
		"kubectl get pods -l app.kubernetes.io/component=node -o jsonpath={..podIP}"))
	require.Contains(c, c.run("%s", metrics), "max_age_seconds 93600")
	require.Regexp(c, `last_success_timestamp_seconds [1-9]`, c.run("%s", metrics))
}

// restore pauses the load from the last backup on, so that the restored counters must be exact.
func (c *containers) restore() {
	c.scheduleBackups()
	c.load.Lock()
	defer c.load.Unlock()
	c.run("%s", c.pick("docker compose run --rm backup first", `configure --set 'backup.schedule=* * * * *'
		kubectl wait cronjob/viewline-backup --timeout 2m --for jsonpath={.status.lastScheduleTime}
		kubectl wait jobs --all --timeout 2m --for condition=Complete`))
	restore := regexp.MustCompile(`(?s)(docker compose run|helm upgrade).*`).FindString(c.section("Restore a backup"))
	c.refuse(c.pick("already contains a store", "needs a new deployment"), restore)

	// Neither the loss of all volumes nor a failed restore ends in an empty cluster.
	c.follow("Store a new join token")
	c.run("%s", c.pick("docker compose down --volumes; docker compose up --detach node{1,2,3}",
		"kubectl delete pvc,pods -l app.kubernetes.io/component=node"))
	c.awaitLog("waiting to join")
	logs := c.run("sleep %d; %s", *dnsTTL+10, c.pick("docker compose logs", "kubectl logs viewline-0"))
	require.NotContains(c, logs, "founded")
	c.follow("Uninstall")
	c.refuse(c.pick("there is no backup", "viewline-restore"), c.section("Restore a backup", "first", "misspelled"))

	c.run("%s", restore)
	c.follow("Finish the setup")
	c.connect()
	c.hasToken, c.scheduled, c.location = true, false, "second"
}

func (c *containers) serveHTTPS() {
	c.run(`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=gateway -addext subjectAltName=IP:%s -keyout key -out crt
		kubectl create secret tls https --cert crt --key key
		configure --set gateway.tlsSecret=https`, c.load.gateway)
	c.await("Unauthorized", "curl -isS --http1.1 --cacert crt https://"+c.load.gateway+":7080/v1/keys/a")
}
