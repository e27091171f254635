# Runs three servers on Kubernetes. Set the image name, then run: kubectl apply -f configs/deploy/kubernetes.yaml
#
# Pods can reach the API at http://ctl:8500. Before you expose the servers, enable ACLs, gossip encryption and TLS in
# server.json. See docs/how-to/acls.md, encrypt-gossip.md and tls-cluster.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ctl
  labels: {app.kubernetes.io/name: ctl}
data:
  server.json: |
    {
      "server": true,
      "bootstrap_expect": 3,
      "autopilot": {"min_quorum": 3},
      "client_addr": "0.0.0.0",
      "retry_join": ["ctl-0.ctl-servers", "ctl-1.ctl-servers", "ctl-2.ctl-servers"]
    }
---
# Headless service for the pod DNS names, which must resolve before the pods are ready.
apiVersion: v1
kind: Service
metadata:
  name: ctl-servers
  labels: {app.kubernetes.io/name: ctl}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ctl}
  ports:
    - {name: server, port: 8300}
    - {name: gossip, port: 8301}
    - {name: gossip-udp, port: 8301, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: ctl
  labels: {app.kubernetes.io/name: ctl}
spec:
  selector: {app.kubernetes.io/name: ctl}
  ports:
    - {name: http, port: 8500}
    - {name: dns, port: 53, targetPort: dns}
    - {name: dns-udp, port: 53, protocol: UDP, targetPort: dns-udp}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ctl
  labels: {app.kubernetes.io/name: ctl}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ctl}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ctl
  labels: {app.kubernetes.io/name: ctl}
spec:
  serviceName: ctl-servers
  replicas: 3
  podManagementPolicy: Parallel # no server becomes ready until the others have started
  selector:
    matchLabels: {app.kubernetes.io/name: ctl}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ctl}
    spec:
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 100
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: ctl}
      containers:
        - name: ctl
          image: registry.example.com/ctl:1.0.0
          args: [agent]
          ports:
            - {name: http, containerPort: 8500}
            - {name: server, containerPort: 8300}
            - {name: gossip, containerPort: 8301}
            - {name: gossip-udp, containerPort: 8301, protocol: UDP}
            - {name: dns, containerPort: 8600}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
          readinessProbe:
            exec: {command: [ctl, wait, -timeout=5s, leader]}
            timeoutSeconds: 10
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /consul/data}
            - {name: config, mountPath: /consul/config}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: ctl}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
