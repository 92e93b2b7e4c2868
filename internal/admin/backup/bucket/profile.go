package bucket

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/service/sso"
	"github.com/aws/aws-sdk-go-v2/service/ssooidc"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// rereadInterval is how long credentials without an expiry are used, so that a long backup notices rotated keys.
const rereadInterval = time.Minute

// profile has the sections of Amazon's files that name the selected profile. The SDK keeps the quotes of a header such
// as [profile 'my name'], which Amazon's command line writes, so there can be several.
type profile []config.SharedConfig

func profileName() string {
	return cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"), "default")
}

// loadProfile only reads files. The SDK's default chain of credentials would also contact a metadata service.
func loadProfile() (sections profile, err error) {
	configFile := sharedPath("AWS_CONFIG_FILE", "config")
	credentialsFile := sharedPath("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err := cmp.Or(checkEncoding(configFile), checkEncoding(credentialsFile)); err != nil {
		return nil, err
	}
	for _, quote := range []string{"", `"`, "'"} {
		section, err := config.LoadSharedConfigProfile(context.Background(), quote+profileName()+quote,
			func(o *config.LoadSharedConfigOptions) {
				o.ConfigFiles = []string{configFile}
				o.CredentialsFiles = []string{credentialsFile}
			})
		if err == nil {
			sections = append(sections, section)
		} else if !errors.As(err, &config.SharedConfigProfileNotExistError{}) {
			return nil, err
		}
	}
	return sections, nil
}

// checkEncoding refuses a file with a byte-order mark, as Amazon's command line does. The SDK would skip the first
// section, and the requests could then go to Amazon S3 instead of the profile's endpoint.
func checkEncoding(path string) error {
	data, _ := os.ReadFile(path) // the SDK decides about a missing file
	for _, mark := range []string{"\ufeff", "\xff\xfe", "\xfe\xff"} {
		if bytes.HasPrefix(data, []byte(mark)) {
			return fmt.Errorf("%s has a byte-order mark; save it as UTF-8 without one", path)
		}
	}
	return nil
}

// sharedPath expands ~ and variables, which a service manager leaves as they are.
func sharedPath(variable, name string) string {
	path := cmp.Or(os.ExpandEnv(os.Getenv(variable)), "~/.aws/"+name)
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(filepath.ToSlash(path), "~/") {
		return filepath.Join(home, path[1:])
	}
	return path
}

// selectedProfile returns the profile if the address asks for its credentials, and otherwise nil.
func selectedProfile(query url.Values) (profile, error) {
	if query.Get("credentials") != "profile" {
		return nil, nil
	}
	sections, err := loadProfile()
	if err != nil {
		return nil, fmt.Errorf("%w: profile %q: %w", ErrAddress, profileName(), err)
	}
	return sections, nil
}

// defaults returns the profile's region and file of authorities. The address and the environment override them.
func (p profile) defaults() (region, bundle string) {
	for _, section := range p {
		region = cmp.Or(region, section.Region)
		bundle = cmp.Or(bundle, section.CustomCABundle)
	}
	return region, bundle
}

// configuredEndpoint returns the user's endpoint, with the precedence of Amazon's tools, or "" if there is none. An
// empty variable counts as unset.
func configuredEndpoint(query url.Values) (endpoint string, err error) {
	ignore := os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
	if query.Get("endpoint") != "" || strings.EqualFold(ignore, "true") {
		return query.Get("endpoint"), nil
	}
	endpoint = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	sections, err := selectedProfile(query)
	if err != nil {
		return "", err
	}
	for _, section := range sections {
		if ignore == "" && aws.ToBool(section.IgnoreConfiguredEndpoints) {
			return "", nil
		}
		// Without this check, a mistake in the file would send the requests to Amazon S3.
		services := section.Services.ServiceValues
		s3, hasS3 := services["s3"]
		isBroken := len(services) == 0 || hasS3 && len(s3) == 0
		if name := section.ServicesSectionName; endpoint == "" && name != "" && isBroken {
			return "", fmt.Errorf(`%w: profile %q needs [services %s], with indented settings after the line "s3 ="`,
				ErrAddress, profileName(), name)
		}
		endpoint = cmp.Or(endpoint, s3["endpoint_url"], section.BaseEndpoint)
	}
	return endpoint, nil
}

// retrieve returns the profile's keys, or those of its single sign-on or its credential_process. It assumes no role.
func (p profile) retrieve(ctx context.Context, client *http.Client) (aws.Credentials, error) {
	for _, section := range p {
		switch {
		case section.Credentials.HasKeys():
			return section.Credentials, nil
		case section.SSORoleName != "":
			return signOn(ctx, section, client)
		case section.CredentialProcess != "":
			return processcreds.NewProvider(section.CredentialProcess).Retrieve(ctx)
		}
	}
	return aws.Credentials{}, errors.New("it needs aws_access_key_id and aws_secret_access_key, credential_process " +
		"or sso_role_name; check AWS_PROFILE, AWS_SHARED_CREDENTIALS_FILE and AWS_CONFIG_FILE")
}

// signOn exchanges the token that `aws sso login` has cached. It refreshes the token of an sso_session.
func signOn(ctx context.Context, section config.SharedConfig, client *http.Client) (aws.Credentials, error) {
	region := section.SSORegion
	var tokens *ssocreds.SSOTokenProvider
	if session := section.SSOSession; session != nil {
		cached, err := ssocreds.StandardCachedTokenFilepath(session.Name)
		if err != nil {
			return aws.Credentials{}, err
		}
		region = session.SSORegion
		issuer := ssooidc.Options{Region: region, HTTPClient: client, BaseEndpoint: endpointIn("AWS_ENDPOINT_URL_SSO_OIDC")}
		tokens = ssocreds.NewSSOTokenProvider(ssooidc.New(issuer), cached)
	}
	portal := sso.New(sso.Options{Region: region, HTTPClient: client, BaseEndpoint: endpointIn("AWS_ENDPOINT_URL_SSO")})
	useTokens := func(o *ssocreds.Options) { o.SSOTokenProvider = tokens }
	return ssocreds.New(portal, section.SSOAccountID, section.SSORoleName, section.SSOStartURL, useTokens).Retrieve(ctx)
}

// endpointIn returns the value of a variable, or nil for the default endpoint.
func endpointIn(variable string) *string {
	if endpoint := os.Getenv(variable); endpoint != "" {
		return &endpoint
	}
	return nil
}

// profileProvider gives minio-go the credentials of the selected profile.
type profileProvider struct {
	credentials.Expiry
	client *http.Client
}

// RetrieveWithCredContext is part of credentials.Provider.
func (p *profileProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return p.Retrieve()
}

// Retrieve is part of credentials.Provider.
func (p *profileProvider) Retrieve() (credentials.Value, error) {
	sections, err := loadProfile()
	if err != nil {
		return credentials.Value{}, err
	}
	keys, err := sections.retrieve(context.Background(), p.client)
	if err != nil {
		return credentials.Value{}, err
	}
	if !keys.CanExpire {
		keys.Expires = time.Now().Add(rereadInterval)
	}
	p.SetExpiration(keys.Expires, credentials.DefaultExpiryWindow)
	return credentials.Value{
		AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.SessionToken,
		SignerType: credentials.SignatureV4,
	}, nil
}
