# The guest has one slow processor and no cpuset, and it reaches no registry. Its control plane is otherwise kubeadm's own.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {imagePullPolicy: Never, ignorePreflightErrors: [NumCPU, SystemVerification], taints: []}
patches: {directory: patches}
skipPhases: [addon]
timeouts: {controlPlaneComponentHealthCheck: 15m, kubeletHealthCheck: 10m, kubernetesAPICall: 5m}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v@KUBERNETES@
controlPlaneEndpoint: 10.0.0.1:6443
imageRepository: images.invalid
dns: {disabled: true}
proxy: {disabled: true}
etcd: {local: {imageTag: @ETCD@-0}}
controllerManager: {extraArgs: [{name: node-monitor-grace-period, value: 5m}, {name: leader-elect, value: "false"}]}
scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
runtimeRequestTimeout: 10m
