# Mail resources as a directory in a Git repository. Works with `kubectl apply -k`, Argo CD and Flux.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: mail
resources:
  - namespace.yaml
  - cluster.yaml
  - domain.yaml
  - people.yaml
# Keep passwords out of Git: store hashes, or omit passwordSecretRef so that the operator generates Secrets.
secretGenerator:
  - name: people
    envs: [people.env]
generatorOptions:
  # A content hash in the Secret's name would change every Mailbox.
  disableNameSuffixHash: true
