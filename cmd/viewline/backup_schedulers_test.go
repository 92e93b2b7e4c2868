package main

import (
	"crypto/rand"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// jobLocation is that of testdata/backup-job. Only a flakyBucket answers there.
const jobLocation = "s3://backups?endpoint=http://store.invalid:9000&region=test"

// jobAttempts is the default number of pods of a Kubernetes Job.
const jobAttempts = 7

// scheduler makes all attempts of one scheduled run, and reports whether the last has succeeded. step runs a command
// line, and returns its exit code.
type scheduler func(t *testing.T, step func(arguments []string) int) bool

// chartJob is a model of the Job controller, with the fields that affect it.
type chartJob struct {
	BackoffLimit     *int `yaml:"backoffLimit"`
	PodFailurePolicy struct {
		Rules []struct {
			Action      string
			OnExitCodes struct {
				ContainerName string `yaml:"containerName"`
				Operator      string
				Values        []int
			} `yaml:"onExitCodes"`
		}
	} `yaml:"podFailurePolicy"`
	Template struct {
		Spec struct {
			InitContainers []jobContainer `yaml:"initContainers"`
			Containers     []jobContainer
		}
	}
}

type jobContainer struct {
	Name string
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   map[string]map[string]string `yaml:"valueFrom"`
	}
}

// readChartJob returns the Job that a version of the chart renders, after the replacements in pairs.
func readChartJob(t *testing.T, version string, replacements ...string) scheduler {
	text, err := os.ReadFile("testdata/backup-job/" + version + ".yaml")
	require.NoError(t, err)
	var cron struct {
		Spec struct {
			JobTemplate struct{ Spec chartJob } `yaml:"jobTemplate"`
		}
	}
	require.NoError(t, yaml.Unmarshal([]byte(strings.NewReplacer(replacements...).Replace(string(text))), &cron))
	require.Nil(t, cron.Spec.JobTemplate.Spec.BackoffLimit, "the model assumes the default")
	return cron.Spec.JobTemplate.Spec.run
}

func (j *chartJob) run(t *testing.T, step func([]string) int) bool {
	uid := rand.Text()
	for attempt := range jobAttempts {
		container, code := j.runPod(t, uid, step)
		if code == cli.ExitOK {
			return true
		}
		for _, rule := range j.PodFailurePolicy.Rules {
			require.Equal(t, "FailJob In", rule.Action+" "+rule.OnExitCodes.Operator)
			if rule.OnExitCodes.ContainerName == container && slices.Contains(rule.OnExitCodes.Values, code) {
				return false
			}
		}
		time.Sleep(10 * time.Second << attempt)
	}
	return false
}

func (j *chartJob) runPod(t *testing.T, uid string, step func([]string) int) (failed string, code int) {
	for _, c := range slices.Concat(j.Template.Spec.InitContainers, j.Template.Spec.Containers) {
		for _, variable := range c.Env {
			if variable.ValueFrom["fieldRef"]["fieldPath"] == "metadata.labels['batch.kubernetes.io/controller-uid']" {
				variable.Value = uid
			}
			t.Setenv(variable.Name, variable.Value)
		}
		// The test's cluster has another address, and no TLS.
		ofCluster := regexp.MustCompile(`^--(coordinators|identity)=`)
		arguments := slices.DeleteFunc(slices.Clone(c.Args), ofCluster.MatchString)
		if c.Name == "fetch-ca" {
			arguments = []string{"version"}
		}
		code := step(arguments)
		for _, variable := range c.Env {
			require.NoError(t, os.Unsetenv(variable.Name))
		}
		if code != cli.ExitOK {
			return c.Name, code
		}
	}
	return "", cli.ExitOK
}

// readDailyScript returns the script of a page of the manual, restarted after any failure, as systemd can do.
func readDailyScript(t *testing.T, page string) scheduler {
	text, err := os.ReadFile("../../docs/operate/" + page)
	require.NoError(t, err)
	script := regexp.MustCompile(`keep="(.*)"\n.*? (backup .*) &&\n.*? (backup .*)`).FindStringSubmatch(string(text))
	require.NotNil(t, script)
	return func(_ *testing.T, step func([]string) int) bool {
		succeeds := func(line string) bool {
			shell := strings.NewReplacer("$keep", script[1], `"$(date -I)"`, time.Now().UTC().Format(time.DateOnly),
				"/mnt/backups", jobLocation, "first", jobLocation)
			return step(strings.Fields(shell.Replace(line)+" --insecure")) == cli.ExitOK
		}
		for range jobAttempts {
			if succeeds(script[2]) && succeeds(script[3]) {
				return true
			}
			time.Sleep(time.Minute)
		}
		return false
	}
}
