# One line a target; what they do is in xtask/ (Rust) and printed while it runs.
.PHONY: linker build up down demo-hosts examples dist package image manual release trial fresh test test-long sim injected-bugs mistakes oracle check bench bench-redo bench-repair bench-full soak chaos differential fuzz regression extensions drivers frameworks applications metrics limits dependencies

# xtask installs what is missing, but for the linker that it is built with itself.
linker:
	@cc --version >/dev/null 2>&1 || if [ $$(id -u) = 0 ]; \
	then apt-get update -qq && apt-get install -y -qq --no-install-recommends gcc libc6-dev; \
	else echo 'run as root: apt-get install --no-install-recommends gcc libc6-dev'; exit 1; fi

dependencies: linker ; @cargo xtask dependencies
build: dependencies ; @cargo xtask build
up: linker ; @cargo xtask up $(ARGUMENTS)
down: ; @cargo xtask down $(ARGUMENTS)
demo-hosts: linker ; @cargo xtask demo-hosts $(ARGUMENTS)
examples: linker ; @cargo xtask examples $(ARGUMENTS)
dist package image manual: linker ; @cargo xtask $@
release trial: linker ; @cargo xtask $@ $(ARGUMENTS)
fresh: ; @cargo xtask fresh
check: dependencies ; @cargo xtask check
test test-long: dependencies ; @cargo xtask $@ $(if $(AREA),--area $(AREA)) $(if $(TEST),--test $(TEST)) \
	$(if $(SCALE),--scale $(SCALE)) $(if $(MINUTES),--minutes $(MINUTES)) $(if $(filter-out 0,$(RESTART)),--restart)
sim: ; @cargo xtask sim $(if $(SEEDS),--seeds $(SEEDS)) $(if $(MINUTES),--minutes $(MINUTES)) $(ARGUMENTS)
injected-bugs mistakes: ; @cargo xtask sim injected-bugs $(ARGUMENTS)
oracle: dependencies ; @cargo xtask oracle $(ARGUMENTS)
bench: dependencies ; @cargo xtask bench $(ARGUMENTS)
bench-redo: dependencies ; @cargo xtask bench-redo
bench-repair: dependencies ; @cargo xtask bench-repair $(ARGUMENTS)
bench-full: dependencies ; @cargo xtask bench-full
soak: dependencies ; @cargo xtask soak $(ARGUMENTS)
chaos: dependencies ; @cargo xtask chaos $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(ARGUMENTS)
differential: dependencies ; @cargo xtask differential $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(ARGUMENTS)
fuzz: ; @cargo xtask fuzz $(ARGUMENTS)
regression: dependencies ; @cargo xtask regression $(ARGUMENTS)
extensions: dependencies ; @cargo xtask extensions $(ARGUMENTS)
drivers: dependencies ; @cargo xtask drivers $(ARGUMENTS)
frameworks: dependencies ; @cargo xtask frameworks $(ARGUMENTS)
applications: dependencies ; @cargo xtask applications
metrics: dependencies ; @cargo xtask metrics
limits: dependencies ; @cargo xtask limits
