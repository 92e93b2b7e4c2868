package clerk

// The rules whose tests need a cluster, and so are in package clerk_test.
const (
	RuleTolerantReadsOnly = ruleTolerantReadsOnly
	RuleRenewalsOnly      = ruleRenewalsOnly
)
