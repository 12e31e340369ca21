CREATE SCHEMA aws_comprehend;
CREATE SCHEMA aws_sagemaker;
CREATE SCHEMA aws_bedrock;

-- ml/support.rs explains this function. It is in the schema that only superusers can change.
CREATE FUNCTION aws_commons._ml_support(internal) RETURNS internal LANGUAGE C STRICT AS 'borealis', 'borealis_aws_ml_support';
REVOKE ALL ON FUNCTION aws_commons._ml_support FROM PUBLIC;

CREATE FUNCTION aws_comprehend.detect_sentiment(
    input_text varchar, language_code varchar, max_rows_per_batch integer DEFAULT NULL, OUT sentiment varchar, OUT confidence real)
  LANGUAGE C STABLE PARALLEL SAFE COST 5000 SUPPORT aws_commons._ml_support AS 'borealis', 'borealis_aws_detect_sentiment';
CREATE FUNCTION aws_sagemaker.invoke_endpoint(
    endpoint_name varchar, max_rows_per_batch integer, VARIADIC model_input "any", OUT model_output varchar)
  LANGUAGE C STABLE PARALLEL SAFE COST 5000 SUPPORT aws_commons._ml_support AS 'borealis', 'borealis_aws_invoke_endpoint';
CREATE FUNCTION aws_bedrock.invoke_model(
    model_id varchar, content_type text, accept_type text, model_input text, OUT model_output varchar)
  LANGUAGE C STABLE PARALLEL SAFE COST 5000 SUPPORT aws_commons._ml_support AS 'borealis', 'borealis_aws_invoke_model';
CREATE FUNCTION aws_bedrock.invoke_model_get_embeddings(
    model_id varchar, content_type text, json_key text, model_input text, OUT model_output float8[])
  LANGUAGE C STABLE PARALLEL SAFE COST 5000 SUPPORT aws_commons._ml_support AS 'borealis', 'borealis_aws_get_embeddings';

-- Another database or a dump may have created the role. It is not granted then, because it could have other privileges.
DO $$
BEGIN
  IF to_regrole('aws_ml') IS NULL THEN
    CREATE ROLE aws_ml;
    IF to_regrole('rds_superuser')::oid = @rds_superuser@ THEN
      GRANT aws_ml TO rds_superuser WITH ADMIN OPTION;
    END IF;
  END IF;
END $$;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA aws_comprehend, aws_sagemaker, aws_bedrock TO aws_ml;
