/* An OAuth validator for tests, which takes each token for the name of its user. */
#include "postgres.h"
#include "fmgr.h"
#include "libpq/oauth.h"

PG_MODULE_MAGIC;

static bool validate(const ValidatorModuleState *state, const char *token, const char *role, ValidatorModuleResult *result)
{
	result->authorized = true;
	result->authn_id = pstrdup(token);
	return true;
}

const OAuthValidatorCallbacks *_PG_oauth_validator_module_init(void)
{
	static const OAuthValidatorCallbacks callbacks = {PG_OAUTH_VALIDATOR_MAGIC, .validate_cb = validate};

	return &callbacks;
}
