//go:build e2e && linux

package deployment

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// optionalValues selects the branches of the templates that the defaults do not.
const optionalValues = "backend=raft,nodes=5,antiAffinity=false,tokenSecret=other,storage.className=fast," +
	"extraArgs={--history=10m},gateway.tlsSecret=https,gateway.extraArgs={--timeout=5s},nodeSelector.disk=ssd," +
	"imagePullSecrets[0].name=registry,tolerations[0].operator=Exists,leases=false,electionTimeout=1.5s," +
	"gateway.caFingerprint=ab,podAnnotations.team=a,priorityClassName=high,podSecurityContext.runAsUser=1000," +
	"securityContext.readOnlyRootFilesystem=false"

const (
	backupValues = "backup.schedule=@daily,backup.claim=backups,backup.location=/backups"
	s3Values     = "backup.schedule=@daily,backup.location=s3://bucket,backup.envSecret=s3,backup.keepFull=0," +
		"backup.serviceAccountName=role,backup.extraArgs={--rate=0},gateway.caSecret=ca"
)

// newChartOperator defines the shell function render, which takes a name and values.
func newChartOperator(t *testing.T) *operator {
	o := newOperator(t, kubernetes)
	o.functions = "chart=" + *current + `/contrib/helm/viewline
		render() { helm template "$1" $chart --set image=viewline:first,gateway.plaintext=true --set "${@:2}"; }
		validate() { kubectl create --dry-run=server --validate=strict --warnings-as-errors -f -; }
	`
	return o
}

func TestKubernetesAcceptsTheChart(t *testing.T) {
	o := newChartOperator(t)
	for _, values := range []string{
		"", optionalValues, backupValues, s3Values, s3Values + ",bootstrap=false,restore.location=s3://bucket",
	} {
		o.run(`helm lint --strict $chart --set image=viewline,gateway.plaintext=true --set '%s'
			render %s '%[1]s' | validate`, values, strings.Repeat("a", 52))
	}
	o.refuse("unknown field", `render db '' | sed s/fsGroup/group/ | validate`)
	o.refuse("PodSecurity", `render db '' | sed s/ALL/KILL/ | validate`)
	for _, value := range []string{
		"image=", "nodes=2", "backend=paxos", "replicas=5", "leases=no", "electionTimeout=500", "electionTimeout=1sec",
		"podAnnotations={a}", "gateway.caSecret=ca,gateway.caFingerprint=ab", "bootstrap=no", "gateway.plaintext=false",
		"bootstrap=true,restore.location=s3://bucket", "restore.location=/backups,bootstrap=false",
		"backup.location=/backups,backup.schedule=@daily",
		"backup.location=/backups/../tmp,backup.claim=backups,backup.schedule=@daily",
	} {
		o.refuse(strings.Split(value, "=")[0], "render db '"+value+"'")
	}
}

// Unlike a new installation, an upgrade with --reuse-values has only the values of the old chart.
func TestKubernetesValuesKeepTheirMeaning(t *testing.T) {
	o := newChartOperator(t)
	// It omits the two intended differences.
	o.functions += `pods() { kubectl get -n old sts/db deployment/db-gateway -o json |
		jq '[.items[].spec | .template, .volumeClaimTemplates] | del(..|.optional?)' | sed s/?stopped=ignore//; }
	`
	o.run("kubectl create namespace old; kubectl create quota none -n old --hard pods=0")
	for _, release := range []struct{ commit, values string }{
		{"3b84b0c5", ""},
		{"c8f2caf8", optionalValues},
		{"c8f2caf8", "gateway.caSecret=ca"},
		{"38d56346", optionalValues + "," + backupValues},
		{"ea3f11d2", s3Values + ",backup.caSecret=authority"},
	} {
		o.run(`git -C %s archive --prefix db/ -o $PWD/db.tgz %s:contrib/helm/viewline
			helm install -n old db db.tgz --set image=viewline:1.0.0 --set '%s'`, *previous, release.commit, release.values)
		pods := "pods"
		if release.values == "" { // 1.1.0 has changed the probes and the scheduling
			pods += " | jq '[.. | objects | .securityContext, .args, .volumes | values]'"
		}
		released := o.run("%s", pods)
		for _, flags := range []string{"--reuse-values --set nodes=7", "--reset-then-reuse-values"} {
			notes := o.run("helm upgrade -n old db $chart --set gateway.plaintext=true %s", flags)
			require.Contains(t, notes, "Set image too")
			require.Equal(t, released, o.run("%s", pods), flags)
		}
		o.run("helm uninstall -n old db")
	}
	o.run("kubectl delete namespace old --wait=false")
}

func TestKubernetesPodSettings(t *testing.T) {
	o := newChartOperator(t)
	for template, component := range map[string]string{"nodes": "node", "gateway": "gateway", "backup": "backup"} {
		render := func(flag string) string {
			return o.run("render db %s '%s' --show-only templates/%s.yaml", backupValues, flag, template)
		}
		require.Regexp(t, `component":"`+component+`".*topology.kubernetes.io/zone.*ScheduleAnyway`, render("--set="))
		require.NotContains(t, render("--set-json=topologySpreadConstraints=[]"), "topologySpreadConstraints")
		require.NotContains(t, render("--set=podSecurityContext.fsGroup=null"), `"fsGroup":65532`)
		rendered := render("--set=" + optionalValues)
		for _, want := range []string{
			`annotations: {"team":"a"}`, `priorityClassName: "high"`, `"runAsNonRoot":true,"runAsUser":1000`,
			`{"drop":["ALL"]},"readOnlyRootFilesystem":false`,
		} {
			require.Contains(t, rendered, want, template)
		}
		require.Equal(t, component == "node", strings.Contains(rendered, "name: token"), template)
	}
}

func TestKubernetesRestoreHasTheLayoutOfTheNodes(t *testing.T) {
	rendered := newChartOperator(t).run("render db 'bootstrap=false,restore.location=s3://bucket,podAnnotations.a=all," +
		"backup.podAnnotations.b=jobs,shards=2,extraArgs={--placement=range,--history=1m,--split=m}'")
	require.Regexp(t, `--shards=2\W+placement=range\W+split=m`, rendered)
	require.Contains(t, rendered, `annotations: {"a":"all","b":"jobs"}`)
}

func TestKubernetesNames(t *testing.T) {
	o, longest := newChartOperator(t), strings.Repeat("a", 52)
	require.Equal(t, o.run("render %s ''", longest), o.run("render parent enabled=true,fullnameOverride=%s", longest))
	o.refuse("over 52 characters", "render a"+longest+" ''")
	o.refuse(`"db.prod" cannot name a Service`, "render db.prod ''")
	o.run("render db.prod fullnameOverride=db-prod")
}

func TestComposeVariablesKeepTheirMeaning(t *testing.T) {
	o := newOperator(t, compose)
	for _, variables := range []string{
		"", "VIEWLINE_{MEMORY_LIMIT=3g,BACKEND=raft,SHARDS=7,LEASES=false,ELECTION_TIMEOUT=2s,CA_FINGERPRINT=ab}",
	} {
		// It omits an intended difference: by default, a restore uses the layout of its backup.
		render := func(release string) string {
			return o.run(`env VIEWLINE_IMAGE=other %s docker compose -f %s/contrib/compose/compose.yaml config --format json |
				jq '.services[] | .volumes |= first | del(.secrets, .tmpfs, .environment.VIEWLINE_BACKUP_MAX_AGE)' |
				sed 's/"--backend="/"--backend=vr"/; s/"--shards=0"/"--shards=1"/'`,
				variables, release)
		}
		require.Equal(t, render(*previous), render(*current))
	}
}
