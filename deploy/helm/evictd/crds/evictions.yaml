apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: evictions.evictd.io
spec:
  group: evictd.io
  scope: Namespaced
  names:
    kind: Eviction
    plural: evictions
    singular: eviction
    categories: [evictd]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Pod, type: string, jsonPath: '.spec.target.pod.name'}
        - {name: Responder, type: string, jsonPath: '.status.targetResponders[?(@.state=="Active")].name'}
        - {name: Blocked, type: string, jsonPath: '.status.responders[*].setback.cause'}
        - {name: Status, type: string, jsonPath: '.status.conditions[?(@.status=="True")].type'}
        - {name: Reason, type: string, jsonPath: '.status.conditions[?(@.status=="True")].reason'}
        - {name: Age, type: date, jsonPath: '.metadata.creationTimestamp'}
        - {name: Node, type: string, priority: 1, jsonPath: '.status.node'}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.status=="True")].message'}
      schema:
        openAPIV3Schema:
          description: One attempt to evict a pod. evictd creates and deletes it.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [target]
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
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true # evictd's extensions, as on the bus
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
                requesters:
                  description: The requesters and their current intents.
                  type: array
                  maxItems: 100
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name: {type: string}
                      intent: {type: string}
                targetResponders:
                  description: The responders, which become Active in order of descending priority.
                  type: array
                  maxItems: 11
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name: {type: string}
                      priority: {type: integer}
                      state: {type: string, enum: [Inactive, Active, Interrupted, Canceled, Completed]}
                responders:
                  description: The progress of each responder. Only the Active one may change its entry.
                  type: array
                  maxItems: 11
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      name: {type: string}
                      startTime: {type: string, format: date-time}
                      heartbeatTime: {type: string, format: date-time}
                      expectedCompletionTime: {type: string, format: date-time}
                      completionTime: {type: string, format: date-time}
                      message: {type: string, maxLength: 4000}
                      pointOfNoReturn: {type: boolean}
                      failed: {type: boolean}
