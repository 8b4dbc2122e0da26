# One object of each namespaced kind. No pod is ever scheduled.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: x, annotations: {a: b}}, data: {a: b}, binaryData: {c: AP8=}}
- {apiVersion: v1, kind: Secret, metadata: {name: x}, stringData: {password: swordfish}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: x}, automountServiceAccountToken: false}
- apiVersion: v1
  kind: Secret
  type: kubernetes.io/service-account-token
  metadata: {name: token, annotations: {kubernetes.io/service-account.name: x}}
- {apiVersion: v1, kind: Service, metadata: {name: x}, spec: {type: NodePort, selector: {a: b}, ports: [{name: a, port: 80, nodePort: 30080}, {name: b, port: 81, nodePort: 30081}]}}
- {apiVersion: v1, kind: Service, metadata: {name: outside}, spec: {clusterIP: None, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Endpoints, metadata: {name: outside}, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: x}, addressType: IPv4, endpoints: [{addresses: [192.0.2.2]}]}
- {apiVersion: v1, kind: LimitRange, metadata: {name: x}, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1Gi}}]}}
- {apiVersion: v1, kind: PersistentVolume, metadata: {name: x}, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Mi}, hostPath: {path: /srv/x}}}
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: x}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
- {apiVersion: v1, kind: Pod, metadata: {name: x}, spec: &pod {nodeSelector: {where: nowhere}, containers: [{name: a, image: a}]}}
- {apiVersion: v1, kind: PodTemplate, metadata: {name: x}, template: {spec: *pod}}
- {apiVersion: v1, kind: ReplicationController, metadata: {name: x}, spec: {template: {metadata: {labels: {of: controller}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: x}, spec: {selector: {matchLabels: {of: set}}, template: {metadata: {labels: {of: set}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: Deployment, metadata: {name: x}, spec: {selector: {matchLabels: {of: deployment}}, template: {metadata: {labels: {of: deployment}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: x}, spec: {selector: {matchLabels: {of: daemons}}, template: {metadata: {labels: {of: daemons}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: x}, spec: {selector: {matchLabels: {of: state}}, template: {metadata: {labels: {of: state}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: x}, revision: 7, data: {a: b}}
- {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: x}, spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: x}}}
- {apiVersion: batch/v1, kind: Job, metadata: {name: x}, spec: &job {template: {spec: {<<: *pod, restartPolicy: Never}}}}
- {apiVersion: batch/v1, kind: Job, metadata: {name: failed}, spec: {<<: *job, activeDeadlineSeconds: 1}}
- {apiVersion: batch/v1, kind: CronJob, metadata: {name: x}, spec: {schedule: 0 0 29 2 *, jobTemplate: {spec: *job}}}
- {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: x}, spec: {holderIdentity: a}}
- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: x}, spec: {defaultBackend: {service: {name: x, port: {number: 80}}}}}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: x}, spec: {podSelector: {}}}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: x}, spec: {maxUnavailable: 10%, selector: {matchLabels: {a: b}}}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: 'x: a+b?'}, rules: [{apiGroups: [''], resources: [pods], verbs: [get]}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: x}, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: x}, subjects: [{kind: ServiceAccount, name: x}]}
- {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: x}, storageClassName: x}
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: x}, spec: {hard: {pods: 50}}}
