# Three masters, three tablet servers and a worker, for Kubernetes 1.31 or later: see docs/deploy.md.
# The cluster requires access tokens, and has no TLS. Its pods start once their secret exists:
#   openssl rand -hex 32 | kubectl create secret generic ebla-admin --from-file=admin.token=/dev/stdin
# `[::]` listens on IPv4 and IPv6. On nodes whose kernel has no IPv6, replace it with `0.0.0.0`.

# Gives each master and tablet server a name, also before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: ebla
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: ebla}
---
apiVersion: v1
kind: Service
metadata:
  name: ebla-worker
spec:
  selector: {app: ebla, role: worker}
  ports:
    - {name: postgres, port: 7432}
    - {name: http, port: 7480}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ebla-master
spec:
  serviceName: ebla
  replicas: 3
  ordinals: {start: 1}
  # No master is ready before all three have started.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app: ebla, role: master}
  template:
    metadata:
      labels: {app: ebla, role: master}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: ebla, role: master}
      containers:
        - name: ebla
          image: ebla:latest
          imagePullPolicy: IfNotPresent
          args:
            - master
            - --id=$(ID)
            - --peers=1=ebla-master-1.ebla.$(NAMESPACE).svc:7400,2=ebla-master-2.ebla.$(NAMESPACE).svc:7400,3=ebla-master-3.ebla.$(NAMESPACE).svc:7400
            - --listen=[::]:7400
            - --http=[::]:7480
            - --data-dir=/var/lib/ebla/master
            - --auth=required
            - --admin-token-file=/run/ebla/admin.token
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - name: EBLA_ENDPOINTS
              value: ebla-master-1.ebla.$(NAMESPACE).svc:7400,ebla-master-2.ebla.$(NAMESPACE).svc:7400,ebla-master-3.ebla.$(NAMESPACE).svc:7400
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: http, containerPort: 7480}
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 2}
          livenessProbe: {httpGet: {path: /health, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          lifecycle:
            # Waits until the others can serve without it.
            preStop:
              exec:
                command: [sh, -c, 'ebla server restart-check "$POD.ebla.$NAMESPACE.svc:7400" --wait --allow-single-copies --timeout 60s --token-file /run/ebla/admin.token']
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ebla}
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /run/ebla, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: secret, secret: {secretName: ebla-admin, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 4Gi}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ebla-master
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ebla, role: master}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ebla-server
spec:
  serviceName: ebla
  replicas: 3
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app: ebla, role: server}
  template:
    metadata:
      labels: {app: ebla, role: server}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: ebla, role: server}
      containers:
        - name: ebla
          image: ebla:latest
          imagePullPolicy: IfNotPresent
          args:
            - tabletserver
            - --masters=$(EBLA_ENDPOINTS)
            - --listen=[::]:7410
            - --advertise=$(POD).ebla.$(NAMESPACE).svc
            - --zone=$(NODE)
            - --http=[::]:7480
            - --data-dir=/var/lib/ebla/server
            - --auth=required
            - --token-file=/run/ebla/admin.token
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - name: EBLA_ENDPOINTS
              value: ebla-master-1.ebla.$(NAMESPACE).svc:7400,ebla-master-2.ebla.$(NAMESPACE).svc:7400,ebla-master-3.ebla.$(NAMESPACE).svc:7400
          ports:
            - {name: grpc, containerPort: 7410}
            - {name: http, containerPort: 7480}
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 2}
          livenessProbe: {httpGet: {path: /health, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          lifecycle:
            # Waits until the others can serve without it.
            preStop:
              exec:
                command: [sh, -c, 'ebla server restart-check "$POD.ebla.$NAMESPACE.svc:7410" --wait --allow-single-copies --timeout 60s --token-file /run/ebla/admin.token']
          resources:
            requests: {cpu: 250m, memory: 4Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ebla}
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /run/ebla, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: secret, secret: {secretName: ebla-admin, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 50Gi}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ebla-server
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ebla, role: server}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ebla-worker
spec:
  replicas: 1
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: ebla, role: worker}
  template:
    metadata:
      labels: {app: ebla, role: worker}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: ebla, role: worker}
      containers:
        - name: ebla
          image: ebla:latest
          imagePullPolicy: IfNotPresent
          args:
            - worker
            - --masters=$(EBLA_ENDPOINTS)
            - --listen=[::]:7430
            - --advertise=$(IP)
            - --zone=$(NODE)
            - --postgres=[::]:7432
            - --postgres-plaintext
            - --http=[::]:7480
            - --http-origins=http://ebla-worker.$(NAMESPACE):7480,http://ebla-worker.$(NAMESPACE).svc:7480,http://ebla-worker.$(NAMESPACE).svc.cluster.local:7480
            - --data-dir=/var/lib/ebla/worker
            - --auth=required
            - --token-file=/run/ebla/admin.token
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - name: EBLA_ENDPOINTS
              value: ebla-master-1.ebla.$(NAMESPACE).svc:7400,ebla-master-2.ebla.$(NAMESPACE).svc:7400,ebla-master-3.ebla.$(NAMESPACE).svc:7400
          ports:
            - {name: grpc, containerPort: 7430}
            - {name: postgres, containerPort: 7432}
            - {name: http, containerPort: 7480}
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 2}
          livenessProbe: {httpGet: {path: /health, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          lifecycle:
            # New connections arrive until the service has forgotten the pod.
            preStop:
              exec:
                command: [sleep, "5"]
          resources:
            requests: {cpu: 250m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ebla}
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /run/ebla, readOnly: true}
      volumes:
        - {name: data, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        - {name: secret, secret: {secretName: ebla-admin, defaultMode: 0440}}
