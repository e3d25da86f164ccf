apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: evictionrequests.evictd.io
spec:
  group: evictd.io
  scope: Namespaced
  names:
    kind: EvictionRequest
    plural: evictionrequests
    singular: evictionrequest
    shortNames: [evreq]
    categories: [evictd]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Pod, type: string, jsonPath: '.spec.target.pod.name'}
        - {name: Requester, type: string, jsonPath: '.spec.requester'}
        - {name: Intent, type: string, jsonPath: '.spec.intent'}
        - {name: Status, type: string, jsonPath: '.status.conditions[?(@.status=="True")].type'}
        - {name: Reason, type: string, jsonPath: '.status.conditions[?(@.status=="True")].reason'}
        - {name: Age, type: date, jsonPath: '.metadata.creationTimestamp'}
        - {name: Node, type: string, priority: 1, jsonPath: '.status.node'}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.status=="True")].message'}
      schema:
        openAPIV3Schema:
          description: Asks evictd to evict a pod. Deleting the request withdraws it.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [target, requester, intent]
              properties:
                target:
                  description: The pod to evict, in the same namespace.
                  type: object
                  required: [pod]
                  x-kubernetes-validations:
                    - {rule: self == oldSelf, message: is immutable}
                  properties:
                    pod:
                      type: object
                      required: [name, uid]
                      properties:
                        name:
                          type: string
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        uid:
                          description: The pod's metadata.uid. A later pod with the same name is not evicted.
                          type: string
                          maxLength: 36
                          pattern: ^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$
                requester:
                  description: A domain-prefixed name, such as acme.io/maintenance.
                  type: string
                  maxLength: 317
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                  x-kubernetes-validations:
                    - {rule: self == oldSelf, message: is immutable}
                    - rule: "!self.matches('(^|[.])(evictd|k8s|kubernetes)[.]io/')"
                      message: evictd.io, k8s.io and kubernetes.io are reserved; use your own domain
                intent:
                  type: string
                  enum: [Eviction, Withdrawn]
                type:
                  description: >-
                    Soft waits for responders, and SoftWithDeadline waits at most deadlineSeconds. Hard skips
                    them, and needs a requester that is listed in hardRequesters. An evictd extension.
                  type: string
                  enum: [Soft, SoftWithDeadline, Hard]
                  default: Soft
                  x-kubernetes-validations:
                    - rule: self == oldSelf || oldSelf == 'Soft' || self == 'Hard'
                      message: can only become stricter
                deadlineSeconds:
                  description: Required for the type SoftWithDeadline. An evictd extension.
                  type: integer
                  minimum: 1
                  maximum: 315360000
                gracePeriodSeconds:
                  description: Replaces the pod's grace period. Only hardRequesters may shorten it. An evictd extension.
                  type: integer
                  minimum: 0
                  maximum: 2147483647
                expirationTime:
                  description: After this time, the request no longer begins an eviction. An evictd extension.
                  type: string
                  format: date-time
                dryRun:
                  description: Runs the request without evicting the pod. An evictd extension.
                  type: boolean
            status:
              type: object
              properties:
                conditions:
                  description: TargetEvicted and Failed. Other writers may add their own types.
                  type: array
                  maxItems: 100
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string, format: date-time}
                      observedGeneration: {type: integer}
                observedGeneration: {type: integer}
                node:
                  description: The node whose evictd handles this object.
                  type: string
                eviction:
                  description: The name of the latest Eviction for this request.
                  type: string
