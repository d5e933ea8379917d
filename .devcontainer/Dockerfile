# The image of .github/workflows/ci.yml. The tests download their servers into the checkout.
FROM node:26-bookworm
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/micromamba
