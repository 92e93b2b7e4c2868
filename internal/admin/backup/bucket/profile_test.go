package bucket

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEndpointPrecedence(t *testing.T) {
	store := mock(t)
	const keys = "aws_access_key_id = key\naws_secret_access_key = secret\n"
	for variable, text := range map[string]string{
		"AWS_SHARED_CREDENTIALS_FILE": "[default]\n" + keys + "[named]\n" + keys + "[nested]\n" + keys +
			"[own]\n" + keys + "endpoint_url = https://127.0.0.1:4\n",
		"AWS_CONFIG_FILE": `[default]
endpoint_url = https://127.0.0.1:1
[profile named]
endpoint_url = https://127.0.0.1:2
[profile nested]
endpoint_url = https://127.0.0.1:2
services = local
[services local]
s3 =
  endpoint_url = https://127.0.0.1:3
sts =
  endpoint_url = https://127.0.0.1:9
`,
	} {
		path := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		t.Setenv(variable, path)
	}
	for _, c := range []struct{ variable, value, query, port string }{ // each case adds to the earlier ones
		{"AWS_ENDPOINT_URL", "", "", "1"},
		{"AWS_PROFILE", "named", "", "2"},
		{"AWS_PROFILE", "nested", "", "3"},
		{"AWS_PROFILE", "own", "", "4"},
		{"AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "missing"), "", "4"},
		{"AWS_ENDPOINT_URL", "https://127.0.0.1:5", "", "5"},
		{"AWS_ENDPOINT_URL_S3", "https://127.0.0.1:6", "", "6"},
		{"AWS_PROFILE", "", "&endpoint=127.0.0.1:7", "7"},
	} {
		t.Setenv(c.variable, c.value)
		check := func(r *http.Request, store transport) (*http.Response, error) {
			require.Equal(t, "127.0.0.1:"+c.port, r.URL.Host)
			return store(r)
		}
		b := store.open(t, "s3://backups?credentials=profile"+c.query, check)
		require.NoError(t, b.Write(t.Context(), "x", nil))
	}
}

// useConfig selects the profile p in a config file, and no other settings.
func useConfig(t *testing.T, config string) {
	home := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(home, "config"), []byte(config), 0o600))
	for variable, value := range map[string]string{
		"HOME": home, "USERPROFILE": home, "AWS_CONFIG_FILE": "~/config", "AWS_SHARED_CREDENTIALS_FILE": "",
		"AWS_PROFILE": "p", "AWS_DEFAULT_PROFILE": "", "AWS_ENDPOINT_URL": "", "AWS_ENDPOINT_URL_S3": "",
		"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "",
	} {
		t.Setenv(variable, value)
	}
}

func TestEndpointOfAProfile(t *testing.T) {
	const (
		p        = "[profile p]\n"
		a        = "endpoint_url = a\n"
		ignore   = "ignore_configured_endpoint_urls = True\n"
		services = p + a + "services = s\n[services s]\n"
	)
	for name, c := range map[string]struct{ config, variables, want, failure string }{
		"ignored":            {config: p + a + ignore, variables: "AWS_ENDPOINT_URL=b"},
		"ignored by env":     {config: p + a, variables: "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=TRUE"},
		"env overrides":      {config: p + a + ignore, variables: "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=0", want: "a"},
		"older variable":     {config: p + a, variables: "AWS_PROFILE= AWS_DEFAULT_PROFILE=p", want: "a"},
		"variable in path":   {config: p + a, variables: "AWS_CONFIG_FILE=$HOME/config", want: "a"},
		"quoted name":        {config: "[profile  \"p\" ] # note\n" + a, want: "a"},
		"upper case":         {config: p + "ENDPOINT_URL: a", want: "a"},
		"not inherited":      {config: p + "[default]\n" + a},
		"Windows":            {config: "[profile p]\r\n; caf\xe9\r\nendpoint_url=a\r\n", want: "a"},
		"quotes and comment": {config: p + `endpoint_url = "a" # note`, want: "a"},
		"repeated section":   {config: p + a + p, want: "a"},
		"service":            {config: services + "S3 =\n\n# note\n\tendpoint_url = b", want: "b"},
		"empty in service":   {config: services + "s3 =\n endpoint_url =", want: "a"},
		"missing services":   {config: p + "services = s", failure: "[services s]"},
		"flat services":      {config: services + "s3 =\n" + a, failure: "indented settings"},
		"indented":           {config: p + "region = r\n " + a, want: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			useConfig(t, c.config)
			for assignment := range strings.FieldsSeq(c.variables) {
				variable, value, _ := strings.Cut(assignment, "=")
				t.Setenv(variable, value)
			}
			got, err := configuredEndpoint(url.Values{"credentials": {"profile"}})
			if c.failure != "" {
				require.ErrorIs(t, err, ErrAddress)
				require.ErrorContains(t, err, c.failure)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, got)
		})
	}
}

// The endpoints of all services are a server on loopback. Only single sign-on may contact it.
func TestAByteOrderMarkHidesNoEndpoint(t *testing.T) {
	for _, mark := range []string{"\ufeff", "\xff\xfe", "\xfe\xff"} {
		useConfig(t, mark+"[default]\nendpoint_url = http://127.0.0.1:1\n")
		_, err := configuredEndpoint(url.Values{"credentials": {"profile"}})
		require.ErrorContains(t, err, "has a byte-order mark")
	}
}

func TestCredentialsOfAProfile(t *testing.T) {
	const (
		p      = "[profile p]\n"
		keys   = "aws_access_key_id = id\naws_secret_access_key = a#b\n"
		role   = "role_arn = arn:aws:iam::1:role/r\n"
		signOn = "sso_account_id = 1\nsso_role_name = r\n"
		portal = "sso_region = eu-west-1\nsso_start_url = start\n"
		output = `{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "a#b"}`
	)
	for name, c := range map[string]struct {
		config, credentials string
		fails, hasExpired   bool
	}{
		"keys":               {credentials: "[p]\n" + keys},
		"upper case":         {credentials: "[p]\nAWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a#b\n"},
		"keys in config":     {config: p + keys},
		"quoted name":        {config: "[profile \"p\"]\n" + keys},
		"quoted in one file": {config: "[profile 'p']\n" + keys, credentials: "[p]\n"},
		"process":            {config: p + "credential_process = $HOME/helper\n"},
		"quoted argument":    {config: p + "credential_process = echo '" + output + "'\n"},
		"single sign-on":     {config: p + signOn + portal},
		"sign-on session":    {config: p + signOn + "sso_session = start\n[sso-session start]\n" + portal},
		"expired session": {
			config: p + signOn + "sso_session = start\n[sso-session start]\n" + portal, hasExpired: true,
		},
		"no profile":          {fails: true},
		"no keys":             {config: p + "region = r\n", fails: true},
		"no secret":           {credentials: "[p]\naws_access_key_id = id\n", fails: true},
		"failing process":     {config: p + "credential_process = false\n", fails: true},
		"role of an instance": {config: p + role + "credential_source = Ec2InstanceMetadata\n", fails: true},
		"role of a container": {config: p + role + "credential_source = EcsContainer\n", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			useConfig(t, c.config)
			services := serveSignOn(t, strings.Contains(c.config, signOn), c.hasExpired)
			for path, text := range map[string]string{
				filepath.Join(os.Getenv("HOME"), ".aws", "credentials"): c.credentials,
				filepath.Join(os.Getenv("HOME"), "helper"):              "#!/bin/sh\necho '" + output + "'\n",
			} {
				require.NoError(t, os.WriteFile(path, []byte(text), 0o700))
			}
			source, err := credentialsOf("profile", services.Client().Transport)
			if c.fails {
				require.ErrorIs(t, err, ErrAddress)
				return
			}
			require.NoError(t, err)
			got, err := source.GetWithContext(nil)
			require.NoError(t, err)
			require.Equal(t, "id a#b", got.AccessKeyID+" "+got.SecretAccessKey)
		})
	}
}

// serveSignOn caches a token of single sign-on, and directs all services of AWS to a server that accepts it.
func serveSignOn(t *testing.T, isExpected, hasExpired bool) *httptest.Server {
	services := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hasExpired && r.URL.Path == "/token" {
			fmt.Fprint(w, `{"accessToken": "t", "expiresIn": 3600}`)
			return
		}
		assert.Equal(t, "t", r.Header.Get("X-Amz-Sso_bearer_token"))
		assert.Equal(t, "/federation/credentials", r.URL.Path)
		assert.True(t, isExpected)
		fmt.Fprint(w, `{"roleCredentials": {"accessKeyId": "id", "secretAccessKey": "a#b"}}`)
	}))
	t.Cleanup(services.Close)
	for _, variable := range []string{
		"AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_ENDPOINT_URL",
		"AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL_SSO", "AWS_ENDPOINT_URL_SSO_OIDC",
	} {
		t.Setenv(variable, services.URL)
	}
	t.Setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "")
	token, err := ssocreds.StandardCachedTokenFilepath("start")
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Dir(token), 0o700))
	cached := `{"accessToken": "t", "expiresAt": "2999-01-01T00:00:00Z"}`
	if hasExpired {
		cached = `{"accessToken": "old", "expiresAt": "2001-01-01T00:00:00Z", "refreshToken": "r", "clientId": "c",
			"clientSecret": "s"}`
	}
	require.NoError(t, os.WriteFile(token, []byte(cached), 0o600))
	return services
}

func TestRegionAndAuthoritiesOfAProfile(t *testing.T) {
	signatures := make(chan string, 1)
	endpoint := serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		signatures <- r.Header.Get("Authorization")
	}))
	useConfig(t, "[profile p]\naws_access_key_id = id\naws_secret_access_key = secret\nregion = from-profile\n"+
		"ca_bundle = "+os.Getenv("AWS_CA_BUNDLE")+"\n")
	t.Setenv("AWS_CA_BUNDLE", "")
	t.Setenv("AWS_DEFAULT_REGION", "")
	for variable, want := range map[string]string{"": "/from-profile/", "from-variable": "/from-variable/"} {
		t.Setenv("AWS_REGION", variable)
		b, err := Open("s3://backups?credentials=profile&endpoint="+endpoint, Options{})
		require.NoError(t, err)
		require.NoError(t, b.Write(t.Context(), "x", nil))
		require.Contains(t, <-signatures, want)
	}
}
