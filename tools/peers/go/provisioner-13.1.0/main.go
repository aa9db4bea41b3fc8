// The provisioning controller that CSI drivers use, with a storage whose disks are directories:
//
//	provisioner KUBECONFIG DIRECTORY
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/sig-storage-lib-external-provisioner/v13/controller"
)

const driver = "disk.example.test"

type storage struct{ directory string }

func (s storage) Provision(_ context.Context, wish controller.ProvisionOptions) (*core.PersistentVolume, controller.ProvisioningState, error) {
	disk := &core.CSIPersistentVolumeSource{Driver: driver, VolumeHandle: wish.PVName}
	volume := &core.PersistentVolume{
		ObjectMeta: meta.ObjectMeta{Name: wish.PVName},
		Spec: core.PersistentVolumeSpec{
			AccessModes:                   wish.PVC.Spec.AccessModes,
			Capacity:                      wish.PVC.Spec.Resources.Requests,
			PersistentVolumeReclaimPolicy: *wish.StorageClass.ReclaimPolicy,
			PersistentVolumeSource:        core.PersistentVolumeSource{CSI: disk},
		},
	}
	return volume, controller.ProvisioningFinished, os.MkdirAll(filepath.Join(s.directory, wish.PVName), 0o700)
}

func (s storage) Delete(_ context.Context, volume *core.PersistentVolume) error {
	return os.RemoveAll(filepath.Join(s.directory, volume.Name))
}

func main() {
	if len(os.Args) != 3 {
		fmt.Println("provisioner 13.1.0")
		return
	}
	config, err := clientcmd.BuildConfigFromFlags("", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	config.QPS, config.Burst = 100, 200
	ctx := context.Background()
	controller.NewProvisionController(
		ctx, kubernetes.NewForConfigOrDie(config), driver, storage{os.Args[2]},
		controller.LeaderElection(false), controller.AddFinalizer(true),
	).Run(ctx)
}
