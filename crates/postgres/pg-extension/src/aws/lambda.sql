CREATE SCHEMA aws_lambda;

CREATE FUNCTION aws_lambda.invoke(
    function_name text, payload json, region text DEFAULT NULL,
    invocation_type text DEFAULT 'RequestResponse', log_type text DEFAULT 'None', context json DEFAULT NULL, qualifier varchar DEFAULT NULL,
    OUT status_code integer, OUT payload json, OUT executed_version text, OUT log_result text)
  LANGUAGE C VOLATILE PARALLEL UNSAFE COST 5000 AS 'borealis', 'borealis_aws_lambda_invoke';

CREATE FUNCTION aws_lambda.invoke(
    function_name aws_commons._lambda_function_arn_1, payload json,
    invocation_type text DEFAULT 'RequestResponse', log_type text DEFAULT 'None', context json DEFAULT NULL, qualifier varchar DEFAULT NULL,
    OUT status_code integer, OUT payload json, OUT executed_version text, OUT log_result text)
  LANGUAGE C VOLATILE PARALLEL UNSAFE COST 5000 AS 'borealis', 'borealis_aws_lambda_invoke';

CREATE FUNCTION aws_lambda.invoke(
    function_name text, payload jsonb, region text DEFAULT NULL,
    invocation_type text DEFAULT 'RequestResponse', log_type text DEFAULT 'None', context jsonb DEFAULT NULL, qualifier varchar DEFAULT NULL,
    OUT status_code integer, OUT payload jsonb, OUT executed_version text, OUT log_result text)
  LANGUAGE C VOLATILE PARALLEL UNSAFE COST 5000 AS 'borealis', 'borealis_aws_lambda_invoke';

CREATE FUNCTION aws_lambda.invoke(
    function_name aws_commons._lambda_function_arn_1, payload jsonb,
    invocation_type text DEFAULT 'RequestResponse', log_type text DEFAULT 'None', context jsonb DEFAULT NULL, qualifier varchar DEFAULT NULL,
    OUT status_code integer, OUT payload jsonb, OUT executed_version text, OUT log_result text)
  LANGUAGE C VOLATILE PARALLEL UNSAFE COST 5000 AS 'borealis', 'borealis_aws_lambda_invoke';
