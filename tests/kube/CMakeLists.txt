p2p_test(kube cluster_plan_test.cc model_versions_test.cc node_plan_test.cc objects_test.cc
  running_images_test.cc work_queue_test.cc)
