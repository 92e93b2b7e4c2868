package provision

// The names that these types had in released versions. scripts/promises.sh finds a type by its released name to compare its fields.
type (
	// Initialised is InitResult.
	Initialised = InitResult
	// Joined is JoinResult.
	Joined = JoinResult
	// Forcing is ForcePlan.
	Forcing = ForcePlan
)
