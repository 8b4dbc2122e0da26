kind: EncryptionConfiguration
resources:
- resources: [secrets, '*.example.com']
  providers:
  - aescbc: {keys: [{name: key1}]}
  - kms: {apiVersion: v2, name: vault}
  - identity: {}
