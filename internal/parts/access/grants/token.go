package grants

import "strings"

// tokenPrefix begins each token.
const tokenPrefix = "vl_"

// TokenText returns the token of a user with this secret, which has no underscore.
func TokenText(user, secret string) string { return tokenPrefix + user + "_" + secret }

// TrimToken returns a token without what a file or a variable may have around it: blanks, line ends and a byte-order mark.
func TrimToken(text string) string { return strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")) }

// SplitToken is the reverse of TokenText.
func SplitToken(token string) (user, secret string, ok bool) {
	rest, is := strings.CutPrefix(token, tokenPrefix)
	at := strings.LastIndexByte(rest, '_')
	if !is || at < 1 || at == len(rest)-1 || strings.ContainsFunc(rest, func(r rune) bool { return r <= ' ' || r > '~' }) || CheckName(rest[:at]) != nil {
		return "", "", false
	}
	return rest[:at], rest[at+1:], true
}
