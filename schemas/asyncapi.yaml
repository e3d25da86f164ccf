asyncapi: 3.0.0
info:
  title: evictd
  version: 1.0.0
  description: The MQTT topics and messages of evictd.
defaultContentType: application/json
servers:
  local:
    host: 127.0.0.1:18830
    protocol: mqtt
    protocolVersion: '5.0'
    bindings:
      mqtt:
        cleanSession: true
        bindingVersion: 0.2.0
channels:
  observation:
    address: evictd/v1/{node}/observation
    messages:
      Observation:
        $ref: '#/components/messages/Observation'
    parameters:
      node:
        description: The name of the node in evictd.
    description: 'Published by: collector. Invalid messages are reported by: evaluator.'
  pressure:
    address: evictd/v1/{node}/pressure
    messages:
      Pressure:
        $ref: '#/components/messages/Pressure'
    parameters:
      node:
        description: The name of the node in evictd.
    description: 'Published by: evaluator. Invalid messages are reported by: evictor.'
  decision:
    address: evictd/v1/{node}/decision
    messages:
      Decision:
        $ref: '#/components/messages/Decision'
    parameters:
      node:
        description: The name of the node in evictd.
    description: 'Published by: evictor. Invalid messages are reported by: no worker.'
  evictionrequests:
    address: evictd/v1/{node}/evictionrequests/{domain}/{key}/{namespace}/{name}
    messages:
      EvictionRequest:
        $ref: '#/components/messages/EvictionRequest'
    parameters:
      node:
        description: The name of the node in evictd.
      domain:
        description: The domain of a domain-prefixed name, the part before its slash.
      key:
        description: The part of a domain-prefixed name after its slash.
      namespace:
        description: The namespace of the workload or object.
      name:
        description: The name of the workload or object.
    description: 'Published by: requester. Invalid messages are reported by: controller.'
  evictionrequestsStatus:
    address: evictd/v1/{node}/evictionrequests/{domain}/{key}/{namespace}/{name}/status
    messages:
      RequestStatus:
        $ref: '#/components/messages/RequestStatus'
    parameters:
      node:
        description: The name of the node in evictd.
      domain:
        description: The domain of a domain-prefixed name, the part before its slash.
      key:
        description: The part of a domain-prefixed name after its slash.
      namespace:
        description: The namespace of the workload or object.
      name:
        description: The name of the workload or object.
    description: 'Published by: controller. Invalid messages are reported by: no worker.'
  evictions:
    address: evictd/v1/{node}/evictions/{namespace}/{name}
    messages:
      Eviction:
        $ref: '#/components/messages/Eviction'
    parameters:
      node:
        description: The name of the node in evictd.
      namespace:
        description: The namespace of the workload or object.
      name:
        description: The name of the workload or object.
    description: 'Published by: controller. Invalid messages are reported by: responder.'
  evictionsResponders:
    address: evictd/v1/{node}/evictions/{namespace}/{name}/responders/{domain}/{key}
    messages:
      Report:
        $ref: '#/components/messages/Report'
    parameters:
      node:
        description: The name of the node in evictd.
      namespace:
        description: The namespace of the workload or object.
      name:
        description: The name of the workload or object.
      domain:
        description: The domain of a domain-prefixed name, the part before its slash.
      key:
        description: The part of a domain-prefixed name after its slash.
    description: 'Published by: any responder. Invalid messages are reported by: controller.'
  responders:
    address: evictd/v1/{node}/responders/{domain}/{key}
    messages:
      Registration:
        $ref: '#/components/messages/Registration'
    parameters:
      node:
        description: The name of the node in evictd.
      domain:
        description: The domain of a domain-prefixed name, the part before its slash.
      key:
        description: The part of a domain-prefixed name after its slash.
    description: 'Published by: any responder. Invalid messages are reported by: controller.'
  orders:
    address: evictd/v1/{node}/orders/{name}
    messages:
      Order:
        $ref: '#/components/messages/Order'
    parameters:
      node:
        description: The name of the node in evictd.
      name:
        description: The name of the workload or object.
    description: 'Published by: evictor. Invalid messages are reported by: responder.'
  ordersStatus:
    address: evictd/v1/{node}/orders/{name}/status
    messages:
      OrderStatus:
        $ref: '#/components/messages/OrderStatus'
    parameters:
      node:
        description: The name of the node in evictd.
      name:
        description: The name of the workload or object.
    description: 'Published by: responder. Invalid messages are reported by: evictor.'
  stopped:
    address: evictd/v1/{node}/stopped/{namespace}/{name}
    messages:
      Stopped:
        $ref: '#/components/messages/Stopped'
    parameters:
      node:
        description: The name of the node in evictd.
      namespace:
        description: The namespace of the workload or object.
      name:
        description: The name of the workload or object.
    description: 'Published by: responder. Invalid messages are reported by: evictor.'
  wishes:
    address: evictd/v1/{node}/wishes/{domain}/{key}/{name}
    messages:
      OperatorCommand:
        $ref: '#/components/messages/OperatorCommand'
    parameters:
      node:
        description: The name of the node in evictd.
      domain:
        description: The domain of a domain-prefixed name, the part before its slash.
      key:
        description: The part of a domain-prefixed name after its slash.
      name:
        description: The name of the workload or object.
    description: 'Published by: operator. Invalid messages are reported by: evictor.'
  holds:
    address: evictd/v1/{node}/holds
    messages:
      AcceptedHolds:
        $ref: '#/components/messages/AcceptedHolds'
    parameters:
      node:
        description: The name of the node in evictd.
    description: 'Published by: evictor. Invalid messages are reported by: no worker.'
  events:
    address: evictd/v1/{node}/events/{worker}/{reason}
    messages:
      Event:
        $ref: '#/components/messages/Event'
    parameters:
      node:
        description: The name of the node in evictd.
      worker:
        description: collector, evaluator, evictor, controller, responder, gateway,
          or all.
      reason:
        description: The event's reason, such as Evicted.
    description: 'Published by: any worker. Invalid messages are reported by: no worker.'
  workers:
    address: evictd/v1/{node}/workers/{worker}
    messages:
      WorkerStatus:
        $ref: '#/components/messages/WorkerStatus'
    parameters:
      node:
        description: The name of the node in evictd.
      worker:
        description: collector, evaluator, evictor, controller, responder, gateway,
          or all.
    description: 'Published by: any worker. Invalid messages are reported by: no worker.'
  reload:
    address: evictd/v1/{node}/reload
    messages:
      ReloadRequest:
        $ref: '#/components/messages/ReloadRequest'
    parameters:
      node:
        description: The name of the node in evictd.
    description: 'Published by: operator. Invalid messages are reported by: no worker.'
  disk:
    address: evictd/v1/{node}/disk
    messages:
      DiskInventory:
        $ref: '#/components/messages/DiskInventory'
    parameters:
      node:
        description: The name of the node in evictd.
    description: 'Published by: collector. Invalid messages are reported by: no worker.'
operations:
  sendObservation:
    action: send
    channel:
      $ref: '#/channels/observation'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveObservation:
    action: receive
    channel:
      $ref: '#/channels/observation'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendPressure:
    action: send
    channel:
      $ref: '#/channels/pressure'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receivePressure:
    action: receive
    channel:
      $ref: '#/channels/pressure'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendDecision:
    action: send
    channel:
      $ref: '#/channels/decision'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveDecision:
    action: receive
    channel:
      $ref: '#/channels/decision'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendEvictionrequests:
    action: send
    channel:
      $ref: '#/channels/evictionrequests'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveEvictionrequests:
    action: receive
    channel:
      $ref: '#/channels/evictionrequests'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendEvictionrequestsStatus:
    action: send
    channel:
      $ref: '#/channels/evictionrequestsStatus'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveEvictionrequestsStatus:
    action: receive
    channel:
      $ref: '#/channels/evictionrequestsStatus'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendEvictions:
    action: send
    channel:
      $ref: '#/channels/evictions'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveEvictions:
    action: receive
    channel:
      $ref: '#/channels/evictions'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendEvictionsResponders:
    action: send
    channel:
      $ref: '#/channels/evictionsResponders'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveEvictionsResponders:
    action: receive
    channel:
      $ref: '#/channels/evictionsResponders'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendResponders:
    action: send
    channel:
      $ref: '#/channels/responders'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveResponders:
    action: receive
    channel:
      $ref: '#/channels/responders'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendOrders:
    action: send
    channel:
      $ref: '#/channels/orders'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveOrders:
    action: receive
    channel:
      $ref: '#/channels/orders'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendOrdersStatus:
    action: send
    channel:
      $ref: '#/channels/ordersStatus'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveOrdersStatus:
    action: receive
    channel:
      $ref: '#/channels/ordersStatus'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendStopped:
    action: send
    channel:
      $ref: '#/channels/stopped'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveStopped:
    action: receive
    channel:
      $ref: '#/channels/stopped'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendWishes:
    action: send
    channel:
      $ref: '#/channels/wishes'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveWishes:
    action: receive
    channel:
      $ref: '#/channels/wishes'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendHolds:
    action: send
    channel:
      $ref: '#/channels/holds'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveHolds:
    action: receive
    channel:
      $ref: '#/channels/holds'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendEvents:
    action: send
    channel:
      $ref: '#/channels/events'
    bindings:
      mqtt:
        qos: 1
        retain: false
        bindingVersion: 0.2.0
  receiveEvents:
    action: receive
    channel:
      $ref: '#/channels/events'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendWorkers:
    action: send
    channel:
      $ref: '#/channels/workers'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveWorkers:
    action: receive
    channel:
      $ref: '#/channels/workers'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendReload:
    action: send
    channel:
      $ref: '#/channels/reload'
    bindings:
      mqtt:
        qos: 1
        retain: false
        bindingVersion: 0.2.0
  receiveReload:
    action: receive
    channel:
      $ref: '#/channels/reload'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
  sendDisk:
    action: send
    channel:
      $ref: '#/channels/disk'
    bindings:
      mqtt:
        qos: 1
        retain: true
        bindingVersion: 0.2.0
  receiveDisk:
    action: receive
    channel:
      $ref: '#/channels/disk'
    bindings:
      mqtt:
        qos: 1
        bindingVersion: 0.2.0
components:
  messages:
    Observation:
      name: Observation
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Observation'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    Pressure:
      name: Pressure
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Pressure'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    Decision:
      name: Decision
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Decision'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    EvictionRequest:
      name: EvictionRequest
      contentType: application/json
      payload:
        $ref: '#/components/schemas/EvictionRequest'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    RequestStatus:
      name: RequestStatus
      contentType: application/json
      payload:
        $ref: '#/components/schemas/RequestStatus'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    Eviction:
      name: Eviction
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Eviction'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    Report:
      name: Report
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Report'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    Registration:
      name: Registration
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Registration'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    Order:
      name: Order
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Order'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    OrderStatus:
      name: OrderStatus
      contentType: application/json
      payload:
        $ref: '#/components/schemas/OrderStatus'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    Stopped:
      name: Stopped
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Stopped'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    OperatorCommand:
      name: OperatorCommand
      contentType: application/json
      payload:
        $ref: '#/components/schemas/OperatorCommand'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    AcceptedHolds:
      name: AcceptedHolds
      contentType: application/json
      payload:
        $ref: '#/components/schemas/AcceptedHolds'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    Event:
      name: Event
      contentType: application/json
      payload:
        $ref: '#/components/schemas/Event'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    WorkerStatus:
      name: WorkerStatus
      contentType: application/json
      payload:
        $ref: '#/components/schemas/WorkerStatus'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    ReloadRequest:
      name: ReloadRequest
      contentType: application/json
      payload:
        $ref: '#/components/schemas/ReloadRequest'
      description: One UTF-8 JSON object of at most 1048576 bytes.
    DiskInventory:
      name: DiskInventory
      contentType: application/json
      payload:
        $ref: '#/components/schemas/DiskInventory'
      description: One UTF-8 JSON object of at most 1048576 bytes.
  schemas:
    Observation:
      title: Observation
      description: 'A sample of one node''s signals and workloads. Without `pods`,
        it updates only the signals.


        This is the complete form. A publisher may omit `node`, `time` and pod UIDs
        and use quantities

        such as "400Mi"; the evaluator then republishes the observation in this form.'
      type: object
      properties:
        node:
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        time:
          type: string
          format: date-time
        signals:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/SignalReading'
        sequence:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        bootId:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        uptimeSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        intervalSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        layout:
          anyOf:
          - $ref: '#/components/schemas/Layout'
          - type: 'null'
          default: null
        pods:
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/Pod'
          - type: 'null'
          default: null
        podsComplete:
          type: boolean
          default: true
        processes:
          type: array
          items:
            $ref: '#/components/schemas/HostProcess'
          default: []
        trackedProcesses:
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/TrackedProcess'
          - type: 'null'
          default: null
        oomKills:
          type: array
          items:
            $ref: '#/components/schemas/OomKill'
          default: []
        countsOomKills:
          type: boolean
          default: false
        workloadProcesses:
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/WorkloadProcess'
          - type: 'null'
          default: null
        replacements:
          type: object
          additionalProperties:
            type: boolean
          default: {}
        listedUptimeSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
      required:
      - node
      - time
      - signals
    SignalReading:
      title: SignalReading
      description: 'The value of one eviction signal.


        `time` defaults to the observation''s time. `views` has alternative calculations
        of `available`,

        from which the profile selects one.'
      type: object
      properties:
        available:
          anyOf:
          - type: integer
          - type: number
        capacity:
          anyOf:
          - type: integer
          - type: number
        time:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        views:
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        stallSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        timeUnknown:
          type: boolean
          default: false
        reclaimable:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
      required:
      - available
      - capacity
    Layout:
      title: Layout
      description: Which file systems are distinct, and where the container engine
        stores its data.
      type: object
      properties:
        dedicatedImageFs:
          type: boolean
          default: false
        dedicatedContainerFs:
          type: boolean
          default: false
        error:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        dataDisks:
          type: array
          items:
            type: string
          default: []
        layersOn:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        logsOn:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        imagefsMountPoint:
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required: []
    Pod:
      title: Pod
      description: 'One workload: a container, a cgroup, a systemd unit or a Kubernetes
        pod.


        A resource listed in `requests` or `limits` is the effective total and is
        not summed from

        containers. `critical` marks the pod critical in addition to the kubelet''s
        rules. `protected`

        exempts it from eviction.'
      type: object
      properties:
        namespace:
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        name:
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        uid:
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        runtime:
          type: string
          default: ''
        runtimeId:
          type: string
          default: ''
        priority:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        critical:
          type: boolean
          default: false
        protected:
          type: boolean
          default: false
        labelled:
          type: boolean
          default: false
        phase:
          type: string
          default: Running
        ready:
          type: boolean
          default: true
        startTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        deletionTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        terminationGracePeriodSeconds:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        hasDefaultGracePeriod:
          type: boolean
          default: false
        qosClass:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        labels:
          type: object
          additionalProperties:
            type: string
          default: {}
        annotations:
          type: object
          additionalProperties:
            type: string
          default: {}
        group:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        dependsOn:
          type: array
          items:
            type: string
          default: []
        restore:
          type: string
          default: auto
        action:
          type: string
          default: stop
        managedBy:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        schedulingGroup:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        requests:
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        limits:
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        podResources:
          anyOf:
          - $ref: '#/components/schemas/PodResources'
          - type: 'null'
          default: null
        overhead:
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        evictionResponders:
          type: array
          items:
            $ref: '#/components/schemas/DeclaredResponder'
          default: []
        containers:
          type: array
          items:
            $ref: '#/components/schemas/Container'
          default: []
        initContainers:
          type: array
          items:
            $ref: '#/components/schemas/Container'
          default: []
        ephemeralContainers:
          type: array
          items:
            $ref: '#/components/schemas/Container'
          default: []
        volumes:
          type: array
          items:
            $ref: '#/components/schemas/Volume'
          default: []
        tolerations:
          type: array
          items:
            $ref: '#/components/schemas/Toleration'
          default: []
        stats:
          anyOf:
          - $ref: '#/components/schemas/PodStatistics'
          - type: 'null'
          default: null
        protectedReason:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        diskUsageError:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        runtimeName:
          type: string
          default: ''
        image:
          type: string
          default: ''
        inferredDependencies:
          type: array
          items:
            type: string
          default: []
        attachedTo:
          type: array
          items:
            type: string
          default: []
        owner:
          type: string
          default: ''
        restartAbove:
          type: string
          default: ''
        kind:
          type: string
          default: ''
        aliases:
          type: array
          items:
            type: string
          default: []
        lacksRestartPolicy:
          type: boolean
          default: false
        service:
          type: string
          default: ''
        replicaName:
          type: string
          default: ''
        labelProblems:
          type: array
          items:
            type: string
          default: []
        addresses:
          type: object
          additionalProperties:
            type: string
          default: {}
        hasLogRotation:
          type: boolean
          default: false
        evictProcesses:
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        hasHealthCheck:
          type: boolean
          default: false
        nativeResponders:
          type: array
          items:
            type: string
          default: []
        staticNetworks:
          type: array
          items:
            type: string
          default: []
        followsCrash:
          type: boolean
          default: false
        unhealthy:
          type: boolean
          default: false
        restarting:
          type: boolean
          default: false
        isForegroundRun:
          type: boolean
          default: false
        similarNames:
          type: array
          items:
            type: string
          default: []
        restartsAsCause:
          type: boolean
          default: false
        stoppedUpstreams:
          type: array
          items:
            type: string
          default: []
        publishesPort:
          type: boolean
          default: false
        publishesDnsPort:
          type: boolean
          default: false
        hasOwnEntry:
          type: boolean
          default: false
        role:
          type: string
          default: ''
        roleEvidence:
          type: string
          default: ''
        product:
          type: string
          default: ''
        resolvesNames:
          type: boolean
          default: false
        implicitProtection:
          type: string
          default: ''
        ignoredOptIns:
          type: array
          items:
            type: string
          default: []
      required:
      - namespace
      - name
      - uid
    PodResources:
      title: PodResources
      description: Kubernetes pod-level resources. If set, they replace the containers'
        requests.
      type: object
      properties:
        requests:
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        limits:
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
      required: []
    DeclaredResponder:
      title: DeclaredResponder
      description: A responder that a pod lists for its own eviction. The deadlines
        are an evictd extension.
      type: object
      properties:
        name:
          type: string
          default: ''
        priority:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        startDeadlineSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        heartbeatDeadlineSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
      required: []
    Container:
      title: Container
      description: 'A container in a pod''s spec.


        An init container with `restartPolicy` Always is a sidecar. `finishTime` is
        set once the

        container has exited.'
      type: object
      properties:
        name:
          type: string
          default: ''
        requests:
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        limits:
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        restartPolicy:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        finishTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
      required: []
    Volume:
      title: Volume
      description: A volume in a pod's spec. `kind` is the Kubernetes volume source,
        such as `emptyDir`.
      type: object
      properties:
        name:
          type: string
          default: ''
        kind:
          type: string
          default: ''
        medium:
          type: string
          default: ''
        sizeLimit:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required: []
    Toleration:
      title: Toleration
      description: A Kubernetes toleration. It affects only pod admission under node
        pressure.
      type: object
      properties:
        key:
          type: string
          default: ''
        operator:
          type: string
          default: ''
        value:
          type: string
          default: ''
        effect:
          type: string
          default: ''
      required: []
    PodStatistics:
      title: PodStatistics
      description: 'A pod''s resource usage: an entry of `pods` in the kubelet Summary
        API, without `podRef`.'
      type: object
      properties:
        memory:
          anyOf:
          - $ref: '#/components/schemas/MemoryStatistics'
          - type: 'null'
          default: null
        process_stats:
          anyOf:
          - $ref: '#/components/schemas/ProcessStatistics'
          - type: 'null'
          default: null
        containers:
          type: array
          items:
            $ref: '#/components/schemas/ContainerStatistics'
          default: []
        volume:
          type: array
          items:
            $ref: '#/components/schemas/VolumeStatistics'
          default: []
        ephemeral-storage:
          anyOf:
          - $ref: '#/components/schemas/FileSystemStatistics'
          - type: 'null'
          default: null
        writtenBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        swapLimitBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        polls:
          type: array
          items:
            type: array
            minItems: 2
            maxItems: 2
            prefixItems:
            - type: number
            - type: integer
            items: false
          default: []
      required: []
    MemoryStatistics:
      title: MemoryStatistics
      description: 'Memory usage in bytes.


        `workingSetBytes` excludes inactive file pages. The other fields help to estimate
        how much a

        stop would free.'
      type: object
      properties:
        time:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        availableBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        usageBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        workingSetBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        rssBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        shmemBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        swapBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        estimated:
          type: boolean
          default: false
        includesCache:
          type: boolean
          default: false
        stallPercent:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        starvedPercent:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        summedProcesses:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        hugePagesBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required: []
    ProcessStatistics:
      title: ProcessStatistics
      description: A pod's process count. The fields are in snake case, as in the
        kubelet Summary API.
      type: object
      properties:
        process_count:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        reached_limit:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required: []
    ContainerStatistics:
      title: ContainerStatistics
      description: One container's usage of memory, its writable layer (`rootfs`)
        and logs.
      type: object
      properties:
        name:
          type: string
          default: ''
        memory:
          anyOf:
          - $ref: '#/components/schemas/MemoryStatistics'
          - type: 'null'
          default: null
        rootfs:
          anyOf:
          - $ref: '#/components/schemas/FileSystemStatistics'
          - type: 'null'
          default: null
        logs:
          anyOf:
          - $ref: '#/components/schemas/FileSystemStatistics'
          - type: 'null'
          default: null
      required: []
    FileSystemStatistics:
      title: FileSystemStatistics
      description: Bytes and inodes of one writable layer, log, volume or file system.
      type: object
      properties:
        time:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        availableBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        capacityBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        usedBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodesFree:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodesUsed:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required: []
    VolumeStatistics:
      title: VolumeStatistics
      description: The usage of one volume, as in the `volume` list of the kubelet
        Summary API.
      type: object
      properties:
        name:
          type: string
          default: ''
        usedBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodesUsed:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        time:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        fileSystem:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        shared:
          type: boolean
          default: false
        deleted:
          type: boolean
          default: false
        infrequent:
          type: boolean
          default: false
      required: []
    HostProcess:
      title: HostProcess
      description: 'The total usage of `count` processes of one name that run outside
        all workloads.


        `pid` identifies the largest. `memoryBytes` is anonymous and swapped memory.'
      type: object
      properties:
        name:
          type: string
        pid:
          type: integer
        count:
          type: integer
          default: 1
        memoryBytes:
          type: integer
          default: 0
        threads:
          type: integer
          default: 1
      required:
      - name
      - pid
    TrackedProcess:
      title: TrackedProcess
      description: 'One process outside all workloads, whose growth is measured like
        a workload''s.


        `uid` differs for a later process with the same PID. `memoryBytes` is anonymous
        and swapped

        memory. `unit` is its systemd service, if it has one.'
      type: object
      properties:
        name:
          type: string
        pid:
          type: integer
        uid:
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        startTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        memoryBytes:
          type: integer
          default: 0
        unit:
          type: string
          default: ''
        oomScoreAdj:
          type: integer
          default: 0
      required:
      - name
      - pid
      - uid
    OomKill:
      title: OomKill
      description: "The kernel killed `killed` processes of one workload or host process
        at about `time`.\n\n- `pod`: the victim, or None if it is unknown. `likely`
        means that it is inferred, not counted.\n- `ended`: the victim has ended.
        Otherwise it survived the loss of these processes.\n- `limit`: `workload`
        for its own limit of `limitBytes`, `host`, or `unknown`.\n- `times`: how often
        this has happened to that name, without a day's pause.\n- `listed`: the victim
        is a service that is opted in or protected. Only then are `runtime`,\n  `runtimeId`
        and `runtimeName` set, as in its pod."
      type: object
      properties:
        pod:
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
        time:
          type: string
          format: date-time
        message:
          type: string
          default: ''
        killed:
          type: integer
          default: 1
        likely:
          type: boolean
          default: false
        ended:
          type: boolean
          default: false
        limit:
          type: string
          default: unknown
        limitBytes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        times:
          type: integer
          default: 1
        listed:
          type: boolean
          default: false
        runtime:
          type: string
          default: ''
        runtimeId:
          type: string
          default: ''
        runtimeName:
          type: string
          default: ''
      required:
      - pod
      - time
    PodReference:
      title: PodReference
      description: Identifies one workload instance. Actions check the `uid`; history
        is tracked by name.
      type: object
      properties:
        namespace:
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        name:
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        uid:
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
      required:
      - namespace
      - name
      - uid
    WorkloadProcess:
      title: WorkloadProcess
      description: "A replaceable process that has grown more than the others in its
        workload.\n\n- `name`: its program, without arguments. `uid` differs for a
        later process with the same PID.\n- `role`: `Worker`, a worker's `Helper`,
        or the `Backend` of a PostgreSQL client.\n- `beforeBytes`, `memoryBytes`:
        its anonymous and swapped memory before the growth, and now.\n  For a backend,
        the second includes the growth of its query's parallel workers.\n- `poolGrowthBytes`:
        its growth plus that of the processes like it. This is 0 for a process\n  that
        is only listed to show that it still runs.\n- `workloadBeforeBytes`, `workloadPerSecond`:
        the workload's memory before the growth, and\n  its present growth rate.\n-
        `slot`: the process that must keep running or be replaced: this one, or a
        helper's worker.\n- `poolSizeBefore`: how many processes like it there were
        before the growth; 0 if unknown."
      type: object
      properties:
        workloadUid:
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        name:
          type: string
        pid:
          type: integer
        uid:
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        parentPid:
          type: integer
        role:
          type: string
        beforeBytes:
          type: integer
          default: 0
        memoryBytes:
          type: integer
          default: 0
        poolGrowthBytes:
          type: integer
          default: 0
        workloadBeforeBytes:
          type: integer
          default: 0
        workloadPerSecond:
          type: number
          default: 0
        slot:
          anyOf:
          - $ref: '#/components/schemas/ProcessSlot'
          - type: 'null'
          default: null
        poolSizeBefore:
          type: integer
          default: 0
      required:
      - workloadUid
      - name
      - pid
      - uid
      - parentPid
      - role
    ProcessSlot:
      title: ProcessSlot
      description: 'A long-lived process. A later child of its parent with the same
        `executable` replaces it.


        It needs no successor while its parent has `intactPoolSize` children with
        its `name`, unless

        that size is 0.'
      type: object
      properties:
        pid:
          type: integer
        parentPid:
          type: integer
        executable:
          type: string
        name:
          type: string
          default: ''
        intactPoolSize:
          type: integer
          default: 0
      required:
      - pid
      - parentPid
      - executable
    Pressure:
      title: Pressure
      description: The latest evaluation of a node's eviction thresholds and pressure
        conditions.
      type: object
      properties:
        node:
          type: string
        time:
          type: string
          format: date-time
        sequence:
          type: integer
        conditions:
          type: array
          items:
            $ref: '#/components/schemas/NodeCondition'
        thresholds:
          type: array
          items:
            $ref: '#/components/schemas/ThresholdStatus'
        nextObservationSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        observed:
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
        intervalSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
      required:
      - node
      - time
      - sequence
      - conditions
      - thresholds
    NodeCondition:
      title: NodeCondition
      description: A MemoryPressure, DiskPressure or PIDPressure condition. All three
        are always published.
      type: object
      properties:
        type:
          type: string
        status:
          type: string
        reason:
          type: string
        message:
          type: string
        lastTransitionTime:
          type: string
          format: date-time
        lastObserved:
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
      required:
      - type
      - status
      - reason
      - message
      - lastTransitionTime
    Moment:
      title: Moment
      description: 'An instant on both the wall clock and the boot clock, so that
        durations survive clock jumps.


        `uptimeSeconds` is the time since the node booted. It is comparable only within
        one `bootId`.'
      type: object
      properties:
        time:
          type: string
          format: date-time
        bootId:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        uptimeSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
      required:
      - time
    ThresholdStatus:
      title: ThresholdStatus
      description: 'The evaluation of one configured or derived threshold.


        `value` is the threshold as configured, and `quantity` its absolute amount.
        A threshold is hard

        if its grace period is zero. `met` stays true until the minimum reclaim is
        reached; `due` means

        that the grace period has also elapsed.'
      type: object
      properties:
        signal:
          type: string
        operator:
          type: string
        value:
          type: string
        gracePeriodSeconds:
          type: number
        quantity:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        minimumReclaim:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        available:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        capacity:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        observationTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        met:
          type: boolean
          default: false
        metWithMinimumReclaim:
          type: boolean
          default: false
        due:
          type: boolean
          default: false
        fresh:
          type: boolean
          default: false
        firstObserved:
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
        name:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        allOf:
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/ThresholdTerm'
          - type: 'null'
          default: null
        anyOf:
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/ThresholdTerm'
          - type: 'null'
          default: null
        rankBy:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        leadSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        subsided:
          type: boolean
          default: false
      required:
      - signal
      - operator
      - value
      - gracePeriodSeconds
    ThresholdTerm:
      title: ThresholdTerm
      description: One part of a composite threshold, so that "1 of 2 conditions met"
        can be shown.
      type: object
      properties:
        signal:
          type: string
        value:
          type: string
        available:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        met:
          type: boolean
          default: false
        withinSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        quantity:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        subsided:
          type: boolean
          default: false
      required:
      - signal
      - value
    Decision:
      title: Decision
      description: "The result of one eviction pass on a node.\n\n- `judged`: for
        each signal, the time of the last observation that the evictor has used.\n-
        `absent`, `falls`, `evictions`, `passedOver`, `wishes`: stopped workloads,
        stop counts,\n  eviction times, skipped workloads and operator commands; the
        latest 100 of each.\n- `losses`: how fast each file system is filling, if
        that affects the decision.\n- `shortfall`, `reliefs`: what memory or PID evictions
        must free, and what recent ones freed.\n- `leaks`: the workloads that are
        on course to exhaust the host or their limit.\n- `stuck`: the workloads that
        hang at their own memory or PID limit.\n- `concerns`: up to 100 lasting states,
        for the open problems. None before release 0.8.0.\n- `forecasts`: what the
        present growth will lead to, soonest first; at most 10.\n- `raisedRestartLevels`:
        by UID, the level that replaces a `restartAbove` which is too low.\n- `steered`:
        the causes whose OOM score is raised. Empty unless `mode` is set to `act`.\n-
        `restorePlans`: when evicted workloads start again; kept for ten minutes after
        that.\n- `beneficiaries`: the workloads that others were just stopped for,
        or were stopped for in vain.\n- `processEvictions`: the evictions of single
        processes that are being checked or have failed.\n- `nextObservationSeconds`:
        how soon a restore or such a check needs another sample, if any.\n- `reclaims`:
        what was or would be reclaimed for each signal under pressure.\n- `relieved`:
        for each disk signal, the latest workload stopped during the current threshold\n
        \ breach.\n- `candidates`, `evictProcesses`: the node's settings, for clients
        without its configuration.\n- `configuredMode`: the node's `mode` setting.
        `mode` is `observe` instead of `act` while no\n  workload has opted in. None
        from releases before 0.4.0."
      type: object
      properties:
        node:
          type: string
        time:
          type: string
          format: date-time
        sequence:
          type: integer
        mode:
          type: string
        action:
          type: string
        reason:
          type: string
        judged:
          type: object
          additionalProperties:
            type: string
            format: date-time
          default: {}
        signal:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        hard:
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        ranking:
          type: array
          items:
            $ref: '#/components/schemas/RankedPod'
          default: []
        rankingTotal:
          type: integer
          default: 0
        evictionRequests:
          type: array
          items:
            type: string
          default: []
        order:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        absent:
          type: array
          items:
            $ref: '#/components/schemas/PendingRestore'
          default: []
        falls:
          type: array
          items:
            $ref: '#/components/schemas/StopHistory'
          default: []
        evictions:
          type: array
          items:
            $ref: '#/components/schemas/PastEvictions'
          default: []
        passedOver:
          type: array
          items:
            $ref: '#/components/schemas/SkippedWorkload'
          default: []
        wishes:
          type: array
          items:
            $ref: '#/components/schemas/OperatorCommandStatus'
          default: []
        losses:
          type: array
          items:
            $ref: '#/components/schemas/DiskDecline'
          default: []
        reclaims:
          type: array
          items:
            $ref: '#/components/schemas/ReclaimOutcome'
          default: []
        relieved:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/PodReference'
          default: {}
        shortfall:
          anyOf:
          - $ref: '#/components/schemas/Shortfall'
          - type: 'null'
          default: null
        reliefs:
          type: array
          items:
            $ref: '#/components/schemas/Relief'
          default: []
        candidates:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        leaks:
          type: array
          items:
            $ref: '#/components/schemas/SuspectedLeak'
          default: []
        restorePlans:
          type: array
          items:
            $ref: '#/components/schemas/RestorePlan'
          default: []
        steered:
          type: array
          items:
            $ref: '#/components/schemas/Cause'
          default: []
        forecasts:
          type: array
          items:
            $ref: '#/components/schemas/GrowthForecast'
          default: []
        raisedRestartLevels:
          type: object
          additionalProperties:
            type: integer
          default: {}
        nextObservationSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        configuredMode:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        beneficiaries:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/Beneficiary'
          default: {}
        processEvictions:
          type: array
          items:
            $ref: '#/components/schemas/ProcessEviction'
          default: []
        evictProcesses:
          type: boolean
          default: false
        stuck:
          type: array
          items:
            $ref: '#/components/schemas/StuckWorkload'
          default: []
        concerns:
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/Concern'
          - type: 'null'
          default: null
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
      required:
      - node
      - time
      - sequence
      - mode
      - action
      - reason
    RankedPod:
      title: RankedPod
      description: 'One workload in the eviction ranking, which lists the first to
        be evicted first.


        Amounts are in the signal''s unit. `expectedRelief` is the memory or PIDs
        that evicting it would

        free, including its group. `unhelpful` says why this candidate is skipped,
        if it is.


        `obstacle` is the clause of `why` that explains a verdict other than `Candidate`.
        `code` refines

        such a verdict: `NotOptedIn`, `OnlyAsCause` or empty.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        verdict:
          type: string
        why:
          type: string
        exceedsRequest:
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        priority:
          type: integer
          default: 0
        usage:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        request:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        overRequest:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        expectedRelief:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        unhelpful:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        code:
          type: string
          default: ''
        obstacle:
          type: string
          default: ''
      required:
      - pod
      - verdict
      - why
    PendingRestore:
      title: PendingRestore
      description: 'A workload that evictd stopped and has not restored yet.


        `why` explains what blocks the restore, and is empty if the workload is next.
        `nextTryTime` is

        the earliest restore attempt. `falls` counts recent stops of workloads with
        this name.


        `obstacle` is `why` without the time that is left. Its `code` is `Operator`,
        `Runtime`,

        `Stopping`, `Pressure`, `Headroom`, `Memory`, `Wait`, `Recovery`, `Dependency`,
        `Readiness`,

        `Pacing`, `Address` or `Unwanted`. `shortage` says why the node has no room
        for the workload,

        even if another obstacle comes first; it is empty if there is room.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        why:
          type: string
          default: ''
        nextTryTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        falls:
          type: integer
          default: 1
        code:
          type: string
          default: ''
        obstacle:
          type: string
          default: ''
        shortage:
          type: string
          default: ''
      required:
      - pod
    StopHistory:
      title: StopHistory
      description: 'How often evictd recently stopped a workload, published so its
        backoff survives a restart.


        `pod` is the instance stopped last. `returned` means that evictd has since
        restored it.

        `forgotten` means that an operator asked never to restore this instance. `normalUsage`
        is the

        headroom that its restore needs, in bytes or PIDs according to the signal;
        None if unknown.

        `reported` means that this instance has had its `StillStopped` event. `requested`
        is the part

        of `count` that was not for pressure, such as drains.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        count:
          type: integer
        firstTime:
          type: string
          format: date-time
        time:
          type: string
          format: date-time
        returned:
          type: boolean
          default: false
        forgotten:
          type: boolean
          default: false
        normalUsage:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        reported:
          type: boolean
          default: false
        requested:
          type: integer
          default: 0
      required:
      - pod
      - count
      - firstTime
      - time
    PastEvictions:
      title: PastEvictions
      description: 'Recent eviction times of one workload name, published so that
        they survive a restart.


        `pod` is the instance evicted last. `times` has the latest 20, oldest first.
        With an `owner`,

        they are the evictions of all pods of that controller.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        times:
          type: array
          items:
            type: string
            format: date-time
        owner:
          type: string
          default: ''
      required:
      - pod
      - times
    SkippedWorkload:
      title: SkippedWorkload
      description: 'A workload that the evictor temporarily skips, published so that
        this survives a restart.


        `pod` is the instance whose eviction failed. With `everyLife`, it was evicted
        but replaced, and

        all instances with its name are skipped. `soft` means that the eviction was
        soft. From

        `lastResortTime`, a hard eviction may still select it if there is no other
        candidate.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        why:
          type: string
        until:
          type: string
          format: date-time
        lastResortTime:
          type: string
          format: date-time
        everyLife:
          type: boolean
          default: false
        soft:
          type: boolean
          default: false
      required:
      - pod
      - why
      - until
      - lastResortTime
    OperatorCommandStatus:
      title: OperatorCommandStatus
      description: 'The status of one operator command.


        `wish` is the end of the command''s topic, `{domain}/{key}/{name}`. `state`
        is `InForce`,

        `Waiting`, `Done`, `Refused` or `Expired`. `warning` is set while a hold covers
        no workload.'
      type: object
      properties:
        wish:
          type: string
        verb:
          type: string
        state:
          type: string
        message:
          type: string
          default: ''
        target:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        until:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        warning:
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required:
      - wish
      - verb
      - state
    DiskDecline:
      title: DiskDecline
      description: 'The decline in a file system''s free space or inodes between two
        disk usage scans.


        `signal` is the first signal that measures it. `growing` lists up to 100 workloads,

        fastest-growing first. `unattributed` is the amount written by no known workload.'
      type: object
      properties:
        signal:
          type: string
        lost:
          anyOf:
          - type: integer
          - type: number
        seconds:
          anyOf:
          - type: integer
          - type: number
        unattributed:
          anyOf:
          - type: integer
          - type: number
        growing:
          type: array
          items:
            $ref: '#/components/schemas/DiskGrowth'
          default: []
      required:
      - signal
      - lost
      - seconds
      - unattributed
    DiskGrowth:
      title: DiskGrowth
      description: 'How much a pod''s writable layer, logs and volumes grew between
        two disk usage scans.


        Amounts are in the signal''s unit, bytes or inodes. `logs` is the part of
        `grown` that is in

        logs. `lost` is the signal''s decline over the same period, and `left` its
        value at the second

        scan.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        grown:
          type: integer
        seconds:
          anyOf:
          - type: integer
          - type: number
        perSecond:
          anyOf:
          - type: integer
          - type: number
        lost:
          anyOf:
          - type: integer
          - type: number
        left:
          anyOf:
          - type: integer
          - type: number
        logs:
          type: integer
          default: 0
        volumes:
          type: integer
          default: 0
        deleted:
          type: integer
          default: 0
        sustained:
          type: integer
          default: 0
        latestSeconds:
          anyOf:
          - type: integer
          - type: number
          default: 0
        latestPerSecond:
          anyOf:
          - type: integer
          - type: number
          default: 0
        latestLostPerSecond:
          anyOf:
          - type: integer
          - type: number
          default: 0
        untilPeak:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        truncated:
          type: boolean
          default: false
      required:
      - pod
      - grown
      - seconds
      - perSecond
      - lost
      - left
    ReclaimOutcome:
      title: ReclaimOutcome
      description: 'What the latest disk cleanup freed for a signal like `nodefs.available`.


        With `dryRun`, it is what the cleanup would have freed. `error` explains why
        there is no

        result.'
      type: object
      properties:
        signal:
          type: string
        time:
          type: string
          format: date-time
        dryRun:
          type: boolean
          default: false
        steps:
          type: array
          items:
            $ref: '#/components/schemas/StepOutcome'
          default: []
        error:
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required:
      - signal
      - time
    StepOutcome:
      title: StepOutcome
      description: 'What one reclaim step freed, as measured on the file system. `error`
        explains a failure.


        `listedBytes` is the size that the runtime reports for the items removed,
        or that a dry run

        would remove. `taken` names the first 20 of those items, and `takenTotal`
        counts them all.'
      type: object
      properties:
        step:
          type: string
        freedBytes:
          type: integer
          default: 0
        freedInodes:
          type: integer
          default: 0
        listedBytes:
          type: integer
          default: 0
        taken:
          type: array
          items:
            type: string
          default: []
        takenTotal:
          type: integer
          default: 0
        error:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        kept:
          type: array
          items:
            $ref: '#/components/schemas/Kept'
          default: []
      required:
      - step
    Kept:
      title: Kept
      description: 'The images or build cache records that a reclaim step kept for
        one reason.


        `listedBytes` counts a shared layer once per image. `setting` is the configuration
        key that

        would release them, or None if there is none.'
      type: object
      properties:
        reason:
          type: string
        count:
          type: integer
          default: 0
        listedBytes:
          type: integer
          default: 0
        message:
          type: string
          default: ''
        setting:
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required:
      - reason
    Shortfall:
      title: Shortfall
      description: "What evictions must free to end one threshold breach, and the
        rule that selects the victim.\n\n- `rule`: `Cause`, `HeldCause`, `ExemptCause`,
        `Settled`, `Full`, `Starved` or `Covering`.\n- `cause`: the growth behind
        the pressure, if any is known.\n- `deficit`: the distance to the threshold;
        an estimate for a stall threshold.\n- `growthPerSecond`: the steady growth
        of all causes. `exemptGrowthPerSecond` is the part\n  that no eviction can
        stop.\n- `evictable`: what all measured candidates together would free.\n-
        `growing`: the UIDs of the candidates whose growth causes the pressure, in
        eviction order. If\n  there are none, up to 20 that are above their median
        usage, which lead their priority.\n- `restriction`: why the rule spares other
        candidates that free less than `minimumRelief`.\n- `isDelayed`: the restriction
        ends by itself, and causes no `NothingLeftToEvict` event.\n- `priorityLimit`:
        if set, it also spares candidates of this priority or higher.\n- `skipsUnmeasured`:
        candidates without statistics are not worth trying.\n- `consumer`: the main
        consumer that cannot be evicted, and what the operator can do about it.\n-
        `starved`: for `psi.workload.starved`, the workload that suffers (`starvedPod`),
        in words.\n- `process`: the process of the cause that is ended, in which case
        no workload is stopped.\n- `largerCause`: growth that exceeds that of `cause`,
        but that no eviction can stop."
      type: object
      properties:
        deficit:
          type: integer
        evictable:
          type: integer
        growthPerSecond:
          type: number
          default: 0
        exemptGrowthPerSecond:
          type: number
          default: 0
        growing:
          type: array
          items:
            type: string
          default: []
        restriction:
          type: string
          default: ''
        minimumRelief:
          type: integer
          default: 0
        priorityLimit:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        skipsUnmeasured:
          type: boolean
          default: false
        consumer:
          type: string
          default: ''
        starved:
          type: string
          default: ''
        rule:
          type: string
          default: ''
        cause:
          anyOf:
          - $ref: '#/components/schemas/Cause'
          - type: 'null'
          default: null
        isDelayed:
          type: boolean
          default: false
        starvedPod:
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        process:
          anyOf:
          - $ref: '#/components/schemas/WorkloadProcess'
          - type: 'null'
          default: null
        largerCause:
          anyOf:
          - $ref: '#/components/schemas/Cause'
          - type: 'null'
          default: null
      required:
      - deficit
      - evictable
    Cause:
      title: Cause
      description: 'Growth that explains pressure: from the baseline (`before`) to
        `usage` in `seconds`.


        `pod` names a workload, or a host process as `host/NAME-PID`. It is None if
        the growth is

        outside all workloads, and no single process explains it.


        If several `replicas` of its service have grown, `serviceGrowth` is their
        total. Otherwise both

        are 0.'
      type: object
      properties:
        pod:
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
        before:
          type: integer
        usage:
          type: integer
        seconds:
          type: number
        replicas:
          type: integer
          default: 0
        serviceGrowth:
          type: integer
          default: 0
      required:
      - pod
      - before
      - usage
      - seconds
    Relief:
      title: Relief
      description: 'What one eviction was expected to free, and what it did free.


        `state` is `Stopping`, `Releasing`, `Effective` or `Ineffective`. `expected`
        is None for a

        workload without statistics, and `actual` is None until it has stopped. `observed`
        is the last

        sample that listed the workload or, while it is stopping, the baseline sample.


        The baseline consists of the free amount (including swap), the usage outside
        all workloads and

        the growth of that usage. `rule` selected the victim; it is empty for the
        rest of its group.

        `oomKilled` means that the kernel ended the victim before evictd could.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        signal:
          type: string
        state:
          type: string
        observed:
          $ref: '#/components/schemas/Moment'
        expected:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        actual:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        freeBefore:
          type: integer
          default: 0
        outsideBefore:
          type: integer
          default: 0
        outsideGrowthPerSecond:
          type: number
          default: 0
        rule:
          type: string
          default: ''
        oomKilled:
          type: boolean
          default: false
      required:
      - pod
      - signal
      - state
      - observed
    SuspectedLeak:
      title: SuspectedLeak
      description: 'A workload or host process that has kept growing, from `before`
        to `usage` in `seconds`.


        At that rate, `signal` meets its hard threshold at `expectedTime`. If `limit`
        is set, the

        workload reaches that limit of its own first, and the time refers to it.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        signal:
          type: string
        before:
          type: integer
        usage:
          type: integer
        seconds:
          type: number
        expectedTime:
          type: string
          format: date-time
        limit:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required:
      - pod
      - signal
      - before
      - usage
      - seconds
      - expectedTime
    RestorePlan:
      title: RestorePlan
      description: "When an evicted workload starts again, published so that this
        survives a restart.\n\n- `leader`: the workload for whose sake `pod` is evicted,
        usually itself. With `isCause`, the\n  leader caused the pressure or exceeded
        its `restartAbove`.\n- `yieldedTo`: the cause in whose place the leader is
        evicted, if any.\n- `starved`: the workload that the leader has starved. The
        restore waits for it to recover.\n- `usageBefore`, `medianUsage`: a cause's
        level before its growth, and the median of any other\n  victim, in bytes or
        PIDs. None if unknown.\n- `medianMemory`: its median memory usage, if it is
        evicted for another resource.\n- `waitSeconds`: a cause's back-off (see `why`),
        or how long another victim must fit.\n- `previousWaitSeconds`: the leader's
        last wait. None if this is its first eviction since it\n  last ran for ten
        minutes.\n- `lastDownTime`: when the workload was last seen stopping or stopped.\n-
        `optionalDependencies`: Compose dependencies that were not stopped with it.
        A cause does not\n  wait for them.\n- `unreadyDependencies`: those that failed
        their health check while it was still running.\n- `wasStarting`: the instance
        had run for less than ten minutes.\n- `leftFiles`: it was stopped for a disk,
        and that did not free enough. Free space must then be\n  steady for `waitSeconds`.\n-
        `causeRate`: set for a leader that yields, until `GrowthAccelerated` has reported
        its cause."
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        leader:
          $ref: '#/components/schemas/PodReference'
        isCause:
          type: boolean
          default: false
        usageBefore:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        yieldedTo:
          anyOf:
          - $ref: '#/components/schemas/YieldedTo'
          - type: 'null'
          default: null
        medianUsage:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        waitSeconds:
          type: number
          default: 0
        previousWaitSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        why:
          type: string
          default: ''
        lastDownTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        optionalDependencies:
          type: array
          items:
            type: string
          default: []
        wasStarting:
          type: boolean
          default: false
        leftFiles:
          type: boolean
          default: false
        medianMemory:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        unreadyDependencies:
          type: array
          items:
            type: string
          default: []
        starved:
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        causeRate:
          anyOf:
          - $ref: '#/components/schemas/CauseRate'
          - type: 'null'
          default: null
      required:
      - pod
      - leader
    YieldedTo:
      title: YieldedTo
      description: 'The cause of pressure for which a workload of lower priority was
        stopped.


        `changed` is when the workload was selected. `hasEnded` means that the cause
        has exited, or

        has released what it had gained.'
      type: object
      properties:
        cause:
          $ref: '#/components/schemas/Cause'
        changed:
          $ref: '#/components/schemas/Moment'
        hasEnded:
          type: boolean
          default: false
      required:
      - cause
      - changed
    CauseRate:
      title: CauseRate
      description: How fast a `cause` grew, in bytes or PIDs, just before a workload
        yielded to it.
      type: object
      properties:
        cause:
          $ref: '#/components/schemas/Cause'
        perSecond:
          type: number
      required:
      - cause
      - perSecond
    GrowthForecast:
      title: GrowthForecast
      description: "What happens at `expectedTime` if a workload or host process keeps
        growing by `perSecond`.\n\nAmounts are in the unit of `signal`. `pod` is `host/unattributed`
        if no workload explains the\ngrowth of a disk.\n\n- `boundary`: what it reaches:
        a `Threshold` of the signal, or its own `Limit` or\n  `RestartAbove`. `level`
        is the amount of that. A disk that is below its threshold gets `Full`.\n-
        `outcome`: evictd's `Stop` or `Restart` of `victims`, their eviction by `Webhook`,
        a `Kill`\n  by the kernel, `Truncate` for its log, `EndProcess` for one of
        its processes, or `None`.\n- `victims`: the workloads that are evicted, in
        order. They need not include `pod`.\n- `exemption`: why `pod` is not among
        them: `Held`, `Protected`, `NotOptedIn`, `HostProcess`,\n  `Needed` by another
        workload, `Failed` to stop, `Unattributed`, or on a data disk with\n  `NoThreshold`.
        Empty if it is eligible.\n- `hard`: the eviction is hard, so that only a hold
        with `includeHard` prevents it.\n- `dryRun`: the node is not in `act` mode,
        so evictd only reports the eviction.\n- `steered`: its OOM score is raised.\n-
        `reclaimsFirst`: disk space is reclaimed first, which may avoid the eviction.\n-
        `fullTime`: when the disk will be full if nothing is done. Null for other
        resources.\n- `process`: the program, if the victim is one of its own processes,
        `WORKLOAD.PROGRAM-PID`.\n- `service`: set if several replicas fill a disk.
        `usage` and `perSecond` are their totals.\n- `stepSeconds`: the time between
        the steps in which a disk fills; 0 if it fills evenly.\n- `logging`: the workload
        fills the disk with its log.\n- `returnsSoon`: the `Stop` is followed by a
        restore within seconds, and so acts as a restart."
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        signal:
          type: string
        usage:
          type: integer
        perSecond:
          type: number
        boundary:
          type: string
        level:
          type: integer
        expectedTime:
          type: string
          format: date-time
        outcome:
          type: string
        victims:
          type: array
          items:
            $ref: '#/components/schemas/PodReference'
          default: []
        exemption:
          type: string
          default: ''
        hard:
          type: boolean
          default: false
        dryRun:
          type: boolean
          default: false
        steered:
          type: boolean
          default: false
        reclaimsFirst:
          type: boolean
          default: false
        fullTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        process:
          type: string
          default: ''
        service:
          type: string
          default: ''
        stepSeconds:
          type: number
          default: 0
        logging:
          type: boolean
          default: false
        returnsSoon:
          type: boolean
          default: false
      required:
      - pod
      - signal
      - usage
      - perSecond
      - boundary
      - level
      - expectedTime
      - outcome
    Beneficiary:
      title: Beneficiary
      description: 'A workload for whose sake the `victims` were stopped at `time`,
        and whether that has helped.


        - `outcome`: `Pending`, or why the stop did not help: `Killed`, `Ended` or
        `Starved`.

        - `until`: when this entry expires. Unless it is pending, nothing is stopped
        for it until then.

        - `cause`: its growth, if the victims yielded to it. None if it was starved.

        - `starvedPercent`, `usage`: its starvation, and its memory with file cache,
        at `time`.

        - `isShort`: a hard threshold was met in the latest sample since.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        signal:
          type: string
        victims:
          type: array
          items:
            $ref: '#/components/schemas/PodReference'
        time:
          type: string
          format: date-time
        until:
          type: string
          format: date-time
        outcome:
          type: string
          default: Pending
        cause:
          anyOf:
          - $ref: '#/components/schemas/Cause'
          - type: 'null'
          default: null
        starvedPercent:
          type: number
          default: 0
        usage:
          anyOf:
          - type: integer
          - type: number
          default: 0
        isShort:
          type: boolean
          default: false
      required:
      - pod
      - signal
      - victims
      - time
      - until
    ProcessEviction:
      title: ProcessEviction
      description: "An attempt to relieve a `threshold` by ending one process of the
        workload `pod`.\n\n- `outcome`: `Pending`, or why it failed: `Refused`, `StillRunning`,
        `StillGrowing`,\n  `NotReplaced` or `WorkloadExited`. After a failure, the
        `service` gets no attempt for a while.\n- `requested`, `ended`: the samples
        before the request and after the process's exit.\n- `timeoutSeconds`, `freeFloor`:
        the process must exit within this time, and before free\n  memory and swap
        fall below this amount.\n- `fallbackGraceSeconds`: how long the workload would
        have had to exit without the attempt."
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        service:
          type: string
        process:
          $ref: '#/components/schemas/WorkloadProcess'
        cause:
          $ref: '#/components/schemas/Cause'
        threshold:
          $ref: '#/components/schemas/ThresholdStatus'
        requested:
          $ref: '#/components/schemas/Moment'
        timeoutSeconds:
          type: number
        freeFloor:
          type: integer
        fallbackGraceSeconds:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        ended:
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
        outcome:
          type: string
          default: Pending
      required:
      - pod
      - service
      - process
      - cause
      - threshold
      - requested
      - timeoutSeconds
      - freeFloor
    StuckWorkload:
      title: StuckWorkload
      description: A workload that its own `limit` of memory or PIDs, as `signal`
        says, keeps from working.
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        signal:
          type: string
        limit:
          type: integer
        message:
          type: string
      required:
      - pod
      - signal
      - limit
      - message
    Concern:
      title: Concern
      description: "A state that has held without a break from `since` until the latest
        sample.\n\n`kind` says what the `subject` is:\n\n- A signal: `Unrelieved`
        pressure on a `hard` or soft threshold, `DiskFull`, or `DiskFilling`\n  within
        hours. `workload` is the one that causes it or, for starvation, suffers it,
        if known.\n- A workload: `Growth`, `Stuck` at its own limit, or a `CrashLoop`
        with long waits.\n- A service: `Unlisted`, or an `ExposedStore` that `lastResort`
        may stop.\n- Empty: `NoCandidates`.\n\n`detail` and `advice` are clauses for
        people, with what only the evictor knows."
      type: object
      properties:
        kind:
          type: string
        since:
          type: string
          format: date-time
        subject:
          type: string
          default: ''
        workload:
          type: string
          default: ''
        hard:
          type: boolean
          default: false
        detail:
          type: string
          default: ''
        advice:
          type: string
          default: ''
      required:
      - kind
      - since
    EvictionRequest:
      title: EvictionRequest
      description: A request to evict one workload. `apiVersion`, `kind` and `metadata`
        are optional.
      type: object
      properties:
        spec:
          $ref: '#/components/schemas/EvictionRequestSpec'
        apiVersion:
          type: string
          default: lifecycle.k8s.io/v1alpha1
        kind:
          type: string
          default: EvictionRequest
        metadata:
          $ref: '#/components/schemas/Metadata'
          default: {}
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
      required:
      - spec
    EvictionRequestSpec:
      title: EvictionRequestSpec
      description: 'The target and terms of an eviction request.


        An update may only make `type` stricter: Soft, then SoftWithDeadline, then
        Hard.'
      type: object
      properties:
        target:
          $ref: '#/components/schemas/Target'
        requester:
          type: string
        intent:
          enum:
          - Eviction
          - Withdrawn
          type: string
        type:
          enum:
          - Soft
          - SoftWithDeadline
          - Hard
          type: string
          default: Soft
        deadlineSeconds:
          anyOf:
          - type: number
          - type: 'null'
          default: null
        gracePeriodSeconds:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        dryRun:
          type: boolean
          default: false
        reason:
          anyOf:
          - $ref: '#/components/schemas/Reason'
          - type: 'null'
          default: null
        expirationTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        restart:
          type: boolean
          default: false
      required:
      - target
      - requester
      - intent
    Target:
      title: Target
      description: The object to evict. `pod` is currently the only supported kind.
      type: object
      properties:
        pod:
          anyOf:
          - $ref: '#/components/schemas/PodTarget'
          - type: 'null'
      required:
      - pod
    PodTarget:
      title: PodTarget
      description: The pod to evict. It is in the same namespace as the request or
        Eviction.
      type: object
      properties:
        name:
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        uid:
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
      required:
      - name
      - uid
    Reason:
      title: Reason
      description: 'Why an eviction was requested: the signal, a message and kubelet-style
        annotations.'
      type: object
      properties:
        signal:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        message:
          type: string
          default: ''
        annotations:
          type: object
          additionalProperties:
            type: string
          default: {}
        messageKind:
          type: string
          default: ''
      required: []
    Metadata:
      title: Metadata
      description: The subset of the Kubernetes ObjectMeta that evictd uses.
      type: object
      properties:
        name:
          type: string
          default: ''
        namespace:
          type: string
          default: ''
        uid:
          type: string
          default: ''
        generation:
          type: integer
          default: 0
        creationTimestamp:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        deletionTimestamp:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        labels:
          type: object
          additionalProperties:
            type: string
          default: {}
        annotations:
          type: object
          additionalProperties:
            type: string
          default: {}
        ownerReferences:
          type: array
          items:
            $ref: '#/components/schemas/OwnerReference'
          default: []
      required: []
    OwnerReference:
      title: OwnerReference
      description: A reference from an Eviction to an EvictionRequest for the same
        target.
      type: object
      properties:
        apiVersion:
          type: string
          default: ''
        kind:
          type: string
          default: ''
        name:
          type: string
          default: ''
        uid:
          type: string
          default: ''
      required: []
    RequestStatus:
      title: RequestStatus
      description: 'The status of an EvictionRequest, published by the controller.


        `uid` and `creationTimestamp` are assigned when the request first arrives.
        `finalTime` is set

        once the result is final unless the spec changes; the requester can then delete
        the request.'
      type: object
      properties:
        uid:
          type: string
        generation:
          type: integer
        creationTimestamp:
          type: string
          format: date-time
        observedGeneration:
          type: integer
          default: 0
        conditions:
          type: array
          items:
            $ref: '#/components/schemas/Condition'
          default: []
        eviction:
          anyOf:
          - $ref: '#/components/schemas/ObjectReference'
          - type: 'null'
          default: null
        finalTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
      required:
      - uid
      - generation
      - creationTimestamp
    Condition:
      title: Condition
      description: A Kubernetes condition on a request or an Eviction. Timestamps
        have whole seconds.
      type: object
      properties:
        type:
          type: string
          default: ''
        status:
          type: string
          default: ''
        reason:
          type: string
          default: ''
        message:
          type: string
          default: ''
        lastTransitionTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        observedGeneration:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required: []
    ObjectReference:
      title: ObjectReference
      description: A reference from a request's status to its Eviction.
      type: object
      properties:
        namespace:
          type: string
        name:
          type: string
        uid:
          type: string
      required:
      - namespace
      - name
      - uid
    Eviction:
      title: Eviction
      description: One attempt to evict a workload. Only the controller publishes
        it.
      type: object
      properties:
        metadata:
          $ref: '#/components/schemas/Metadata'
          default: {}
        spec:
          $ref: '#/components/schemas/EvictionSpec'
          default:
            target: {}
        status:
          $ref: '#/components/schemas/EvictionStatus'
          default:
            type: Soft
            dryRun: false
        apiVersion:
          type: string
        kind:
          type: string
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
      required: []
    EvictionSpec:
      title: EvictionSpec
      description: The target of an Eviction.
      type: object
      properties:
        target:
          $ref: '#/components/schemas/Target'
          default: {}
      required: []
    EvictionStatus:
      title: EvictionStatus
      description: An Eviction's conditions, requesters, responder progress, deadline
        and grace period.
      type: object
      properties:
        conditions:
          type: array
          items:
            $ref: '#/components/schemas/Condition'
          default: []
        observedGeneration:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        requesters:
          type: array
          items:
            $ref: '#/components/schemas/RequesterStatus'
          default: []
        targetResponders:
          type: array
          items:
            $ref: '#/components/schemas/TargetResponder'
          default: []
        responders:
          type: array
          items:
            $ref: '#/components/schemas/ResponderStatus'
          default: []
        node:
          type: string
          default: ''
        type:
          type: string
        gracePeriodSeconds:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        deadlineTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        dryRun:
          type: boolean
        reason:
          anyOf:
          - $ref: '#/components/schemas/Reason'
          - type: 'null'
          default: null
        forced:
          anyOf:
          - $ref: '#/components/schemas/Forced'
          - type: 'null'
          default: null
        round:
          type: integer
          default: 0
        expirationTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        restart:
          type: boolean
          default: false
      required: []
    RequesterStatus:
      title: RequesterStatus
      description: One requester of an Eviction and its current intent.
      type: object
      properties:
        name:
          type: string
          default: ''
        intent:
          type: string
          default: ''
      required: []
    TargetResponder:
      title: TargetResponder
      description: One responder in an Eviction's chain. The set of responders never
        changes once written.
      type: object
      properties:
        name:
          type: string
          default: ''
        priority:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        state:
          type: string
          default: ''
      required: []
    ResponderStatus:
      title: ResponderStatus
      description: One responder's progress on an Eviction, as recorded by the controller.
      type: object
      properties:
        name:
          type: string
          default: ''
        startTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        heartbeatTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        expectedCompletionTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        completionTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        message:
          type: string
          default: ''
        deadlineTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        interruptedReason:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pointOfNoReturn:
          type: boolean
          default: false
        setback:
          anyOf:
          - $ref: '#/components/schemas/RetryableFailure'
          - type: 'null'
          default: null
        failed:
          type: boolean
          default: false
        restarting:
          type: boolean
          default: false
        oomKilled:
          type: boolean
          default: false
        killed:
          type: boolean
          default: false
        skipsRestore:
          type: boolean
          default: false
        simulated:
          type: boolean
          default: false
      required: []
    RetryableFailure:
      title: RetryableFailure
      description: A failure that a responder will retry. `cause` is a machine-readable
        code.
      type: object
      properties:
        cause:
          type: string
        attempts:
          type: integer
          default: 0
        nextTryTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        causeDetail:
          type: string
          default: ''
      required:
      - cause
    Forced:
      title: Forced
      description: Which requester escalated an Eviction to Hard, skipping custom
        responders, and when.
      type: object
      properties:
        by:
          type: string
        time:
          type: string
          format: date-time
      required:
      - by
      - time
    Report:
      title: Report
      description: The Active responder's progress report. It is ignored if `evictionUid`
        does not match.
      type: object
      properties:
        evictionUid:
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        heartbeatTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        expectedCompletionTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        completionTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        message:
          type: string
          default: ''
        pointOfNoReturn:
          type: boolean
          default: false
        targetGone:
          type: boolean
          default: false
        setback:
          anyOf:
          - $ref: '#/components/schemas/RetryableFailure'
          - type: 'null'
          default: null
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
        failed:
          type: boolean
          default: false
        restarting:
          type: boolean
          default: false
        oomKilled:
          type: boolean
          default: false
        killed:
          type: boolean
          default: false
        skipsRestore:
          type: boolean
          default: false
      required:
      - evictionUid
    Registration:
      title: Registration
      description: 'Announces a responder: its connection status, its deadlines and
        the pods that it handles.'
      type: object
      properties:
        status:
          enum:
          - init
          - ready
          - disconnected
          - lost
          type: string
        epoch:
          type: integer
          default: 0
        connection:
          type: integer
          default: 0
        priority:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        selector:
          anyOf:
          - $ref: '#/components/schemas/LabelSelector'
          - type: 'null'
          default: null
        namespaces:
          type: array
          items:
            type: string
          default: []
        startDeadlineSeconds:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        heartbeatDeadlineSeconds:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        heartbeatSeconds:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        supportsDryRun:
          type: boolean
          default: false
        embedded:
          type: boolean
          default: false
        restoreDeadlineSeconds:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        servesNatively:
          type: boolean
          default: false
      required:
      - status
    LabelSelector:
      title: LabelSelector
      description: The `matchLabels` part of a Kubernetes label selector.
      type: object
      properties:
        matchLabels:
          type: object
          additionalProperties:
            type: string
          default: {}
      required: []
    Order:
      title: Order
      description: 'An instruction from the evictor to the responder worker.


        It reclaims disk space, restores a stopped workload or drops the record of
        one (`Forget`). An

        `automatic` restore is carried out only if it is still wanted.'
      type: object
      properties:
        uid:
          type: string
        kind:
          enum:
          - Reclaim
          - Restore
          - Forget
          type: string
        signal:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        steps:
          type: array
          items:
            type: string
          default: []
        untilAvailable:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        target:
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        dryRun:
          type: boolean
          default: false
        deadlineSeconds:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        automatic:
          type: boolean
          default: false
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
      required:
      - uid
      - kind
    OrderStatus:
      title: OrderStatus
      description: 'The progress of a disk cleanup, workload restore or other task
        that the evictor requested.


        Only node statistics sampled after `finished` reflect its result. `unstartable`
        marks a refused

        restore for which retrying cannot help, such as that of a plain cgroup. `deferred`
        marks one

        that was refused for the `wait` in its `Stopped` record.'
      type: object
      properties:
        orderUid:
          type: string
        state:
          enum:
          - Running
          - Finished
          - Failed
          - Refused
          type: string
        steps:
          type: array
          items:
            $ref: '#/components/schemas/StepOutcome'
          default: []
        finished:
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
        message:
          type: string
          default: ''
        unstartable:
          type: boolean
          default: false
        deferred:
          type: boolean
          default: false
        addressChanges:
          type: array
          items:
            $ref: '#/components/schemas/AddressChange'
          default: []
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
      required:
      - orderUid
      - state
    AddressChange:
      title: AddressChange
      description: 'A workload''s IP address on one network, before it was stopped
        and after it started again.


        `former` is empty if the workload is new on the network, and took a stopped
        workload''s address.

        `takenFrom` is the workload that last had the `new` address, and `lostTo`
        the one that now

        has the `former` address. Each is a `namespace/name`, or empty if none is
        known.'
      type: object
      properties:
        network:
          type: string
        former:
          type: string
        new:
          type: string
        takenFrom:
          type: string
          default: ''
        lostTo:
          type: string
          default: ''
      required:
      - network
      - former
      - new
    Stopped:
      title: Stopped
      description: 'A workload that evictd stopped. It is keyed by name, because a
        restart changes the UID.


        `lastUsage` (working set plus swap, in bytes) and `lastProcesses` are its
        usage when stopped.

        Its `group` is restored only when there is headroom for all members. `labels`
        lets disruption

        budgets keep counting it. `runtime`, `service`, `replicaName`, `aliases`,
        `addresses` and

        `attachedTo` are as in its pod. `startError` says why the last start failed.
        Its stop began at

        `stopTime`, and ended at `time`. Its last `wait` ended at `waitEndTime`. `cause`
        is the

        `namespace/name` of the workload whose growth led to the eviction, if that
        is known.

        `restartPending` means that a restart had to wait for an address, and follows
        whatever

        `restore` says.'
      type: object
      properties:
        uid:
          type: string
        time:
          type: string
          format: date-time
        runtimeId:
          type: string
          default: ''
        runtimeName:
          type: string
          default: ''
        signal:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        eviction:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        restore:
          type: string
          default: auto
        lastUsage:
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        lastProcesses:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        dependsOn:
          type: array
          items:
            type: string
          default: []
        group:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        labels:
          type: object
          additionalProperties:
            type: string
          default: {}
        attempts:
          type: integer
          default: 0
        nextTryTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        service:
          type: string
          default: ''
        replicaName:
          type: string
          default: ''
        aliases:
          type: array
          items:
            type: string
          default: []
        addresses:
          type: object
          additionalProperties:
            type: string
          default: {}
        attachedTo:
          type: array
          items:
            type: string
          default: []
        drain:
          anyOf:
          - $ref: '#/components/schemas/DrainRecord'
          - type: 'null'
          default: null
        startError:
          type: string
          default: ''
        stopTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        wait:
          anyOf:
          - $ref: '#/components/schemas/RestoreWait'
          - type: 'null'
          default: null
        waitEndTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        runtime:
          type: string
          default: ''
        cause:
          type: string
          default: ''
        restartPending:
          type: boolean
          default: false
        epoch:
          type: integer
          default: 0
        rev:
          type: integer
          default: 0
      required:
      - uid
      - time
    DrainRecord:
      title: DrainRecord
      description: The drain that stopped a workload. `bootId` is that of the drain
        or its last reminder.
      type: object
      properties:
        reason:
          type: string
          default: ''
        bootId:
          type: string
          default: ''
      required: []
    RestoreWait:
      title: RestoreWait
      description: 'Why an automatic restore is unwanted: `OtherRelease`, `ProjectStopped`
        or `ForegroundRun`.'
      type: object
      properties:
        code:
          type: string
        message:
          type: string
          default: ''
      required:
      - code
    OperatorCommand:
      title: OperatorCommand
      description: 'An operator command: pause evictions (`Hold`), or restore or forget
        a stopped workload.


        With `force`, a `Restore` proceeds even while a hard threshold is met.'
      type: object
      properties:
        verb:
          enum:
          - Hold
          - Restore
          - Forget
          type: string
        target:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        until:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        includeHard:
          type: boolean
          default: false
        force:
          type: boolean
          default: false
      required:
      - verb
    AcceptedHolds:
      title: AcceptedHolds
      description: 'The holds that the evictor has stored for a node, by `{domain}/{key}/{name}`.


        `revision` increases with each change, so an older one shows that the broker
        has lost data.'
      type: object
      properties:
        revision:
          type: integer
          default: 0
        holds:
          type: object
          additionalProperties:
            $ref: '#/components/schemas/OperatorCommand'
          default: {}
      required: []
    Event:
      title: Event
      description: 'A CloudEvents 1.0 JSON object.


        An event can be repeated after a crash, so consumers should deduplicate by
        `id`.'
      type: object
      properties:
        id:
          type: string
        source:
          type: string
        type:
          type: string
        time:
          type: string
          format: date-time
        data:
          type: object
        subject:
          anyOf:
          - type: string
          - type: 'null'
          default: null
        sequence:
          type: integer
          default: 0
        datacontenttype:
          type: string
          default: application/json
        specversion:
          type: string
          default: '1.0'
      required:
      - id
      - source
      - type
      - time
      - data
    WorkerStatus:
      title: WorkerStatus
      description: 'The status of a worker process. Its MQTT last will sets `status`
        to `lost`.


        `epoch` and `connection` order the messages of one worker. `fileHolds` lists
        the holds in the

        node''s hold file, and is null unless the process runs the responder and has
        read that file.

        `configuration` is null if the process cannot reload it, and `gateway` if
        it runs none.

        `unreadyRestarts`, `outages` and `staleProxies` are empty unless the process
        runs the responder.'
      type: object
      properties:
        worker:
          type: string
        status:
          enum:
          - init
          - ready
          - disconnected
          - lost
          type: string
        epoch:
          type: integer
          default: 0
        connection:
          type: integer
          default: 0
        version:
          type: string
          default: ''
        machine:
          type: string
          default: ''
        startTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        serves:
          type: array
          items:
            type: string
          default: []
        message:
          type: string
          default: ''
        lag:
          type: object
          additionalProperties:
            type: number
          default: {}
        fileHolds:
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/OperatorCommand'
          - type: 'null'
          default: null
        configuration:
          anyOf:
          - $ref: '#/components/schemas/ConfigurationStatus'
          - type: 'null'
          default: null
        gateway:
          anyOf:
          - $ref: '#/components/schemas/GatewayStatus'
          - type: 'null'
          default: null
        unreadyRestarts:
          type: array
          items:
            $ref: '#/components/schemas/UnreadyRestart'
          default: []
        outages:
          type: array
          items:
            $ref: '#/components/schemas/Outage'
          default: []
        messageTime:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        staleProxies:
          type: array
          items:
            $ref: '#/components/schemas/StaleProxy'
          default: []
        faults:
          type: array
          items:
            $ref: '#/components/schemas/WorkerFault'
          default: []
      required:
      - worker
      - status
    ConfigurationStatus:
      title: ConfigurationStatus
      description: 'The configuration file that a worker runs with, and the result
        of its last reload.


        `file` is empty if there is none. `fileVersion` is its size and modification
        time when it was

        read. `error` says why its current content was rejected. `changes` describes
        what the last

        reload applied, and `needsRestart` lists the keys whose new values are not
        in effect.

        `referenceError` says which referenced files are unusable, and what stands
        in for them.

        `suspended` says which reclaim steps do not run because of an error in their
        `keep` list.

        `detectedEngine` is the URL of the container engine that the worker found
        at its start, and

        empty if it found none. It is null if the worker did not look for one.'
      type: object
      properties:
        file:
          type: string
          default: ''
        fileVersion:
          type: string
          default: ''
        reloadUid:
          type: string
          default: ''
        error:
          type: string
          default: ''
        changes:
          type: array
          items:
            type: string
          default: []
        needsRestart:
          type: array
          items:
            type: string
          default: []
        referenceError:
          type: string
          default: ''
        suspended:
          type: string
          default: ''
        detectedEngine:
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required: []
    GatewayStatus:
      title: GatewayStatus
      description: 'Whether a gateway serves HTTP, and why it cannot do that or send
        notifications.


        A gateway that is not serving and has no `error` is still starting.'
      type: object
      properties:
        serving:
          type: boolean
          default: false
        error:
          type: string
          default: ''
        deliveryFailures:
          type: array
          items:
            $ref: '#/components/schemas/DeliveryFailure'
          default: []
      required: []
    DeliveryFailure:
      title: DeliveryFailure
      description: 'A notification URL to which every delivery has failed, from `since`
        until now.


        `target` names it without its credentials, and `error` is the latest reason.'
      type: object
      properties:
        target:
          type: string
        since:
          type: string
          format: date-time
        error:
          type: string
          default: ''
      required:
      - target
      - since
    UnreadyRestart:
      title: UnreadyRestart
      description: 'A workload that evictd restarted at `time`, and that has neither
        become ready nor failed.


        `pod` is the instance that was stopped.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        time:
          type: string
          format: date-time
      required:
      - pod
      - time
    Outage:
      title: Outage
      description: "A workload that should run, but has been found down at `since`.\n\n`cause`
        is what happened at `time`, and `pod` is the instance that had ended by then:\n\n-
        `Start`: evictd started the workload.\n- `OomKill`: the kernel killed it,
        or probably did if `likely` is set.\n- `Stop`: evictd stopped it, and meant
        to restore it. The `failure` is then `Removed`, and\n  `projectStopped` means
        that the rest of its project was stopped, as by `compose down`.\n\n`recovering`
        means that it runs again, but has not been ready for long enough. `runtime`
        and\n`runtimeName` are as in its pod, or empty if unknown."
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        cause:
          enum:
          - Start
          - OomKill
          - Stop
          type: string
        failure:
          enum:
          - Crashing
          - Exited
          - Unhealthy
          - Removed
          type: string
        time:
          type: string
          format: date-time
        since:
          type: string
          format: date-time
        recovering:
          type: boolean
          default: false
        runtime:
          type: string
          default: ''
        runtimeName:
          type: string
          default: ''
        likely:
          type: boolean
          default: false
        projectStopped:
          type: boolean
          default: false
      required:
      - pod
      - cause
      - failure
      - time
      - since
    StaleProxy:
      title: StaleProxy
      description: 'A running proxy that may still use the former addresses of the
        workloads in `upstreams`.


        `command` is a shell command for the host that makes the proxy resolve their
        names again.

        `reloadError` says why its `reloadCommand` has failed, and is empty if it
        has none.'
      type: object
      properties:
        pod:
          $ref: '#/components/schemas/PodReference'
        since:
          type: string
          format: date-time
        upstreams:
          type: array
          items:
            type: string
          default: []
        command:
          type: string
          default: ''
        reloadError:
          type: string
          default: ''
      required:
      - pod
      - since
    WorkerFault:
      title: WorkerFault
      description: One problem of a worker process. `code` is `Configuration`, `EngineMount`
        or empty.
      type: object
      properties:
        message:
          type: string
        code:
          type: string
          default: ''
      required:
      - message
    ReloadRequest:
      title: ReloadRequest
      description: 'Asks every worker of a node to read its configuration file again.
        It carries no settings.


        Each worker answers with `uid`, which is any new text, in its status. `fileVersion`
        identifies

        the file that the sender has validated, so that a worker that cannot read
        it can use a copy.'
      type: object
      properties:
        uid:
          type: string
        fileVersion:
          type: string
          default: ''
      required:
      - uid
    DiskInventory:
      title: DiskInventory
      description: What uses a node's disks. `problems` says what is left to the `Rest`,
        or counted twice.
      type: object
      properties:
        time:
          type: string
          format: date-time
        fileSystems:
          type: array
          items:
            $ref: '#/components/schemas/FileSystemInventory'
          default: []
        problems:
          type: array
          items:
            type: string
          default: []
      required:
      - time
    FileSystemInventory:
      title: FileSystemInventory
      description: 'The `items` on one file system, largest first. They add up to
        `usedBytes`.


        `names` are its roles: `nodefs`, `imagefs` and `containerfs` can be one file
        system. A data disk

        has one name, such as `disk:mnt:data`, and `lowSignals` has those below their
        warning level.

        Space that is reserved for root is neither used nor available. Without an
        inode limit, `inodes`

        is unset.'
      type: object
      properties:
        names:
          type: array
          items:
            type: string
        capacityBytes:
          type: integer
        availableBytes:
          type: integer
        usedBytes:
          type: integer
        inodes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodesUsed:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        items:
          type: array
          items:
            $ref: '#/components/schemas/DiskItem'
          default: []
        lowSignals:
          type: array
          items:
            type: string
          default: []
      required:
      - names
      - capacityBytes
      - availableBytes
      - usedBytes
    DiskItem:
      title: DiskItem
      description: "One consumer of disk space. Only hard links and shared blocks
        can count for two items.\n\n- `kind`: a container's writable `Layer` or its
        `Logs`, a `Volume`, a `BindMount`, the\n  `DeletedFiles` that a workload holds
        open, `Images`, `BuildCache`, the sum of the\n  `SmallItems` that are not
        listed, or the `Rest` of the used space.\n- `name`: the workload, the volume's
        name or the bind mount's host path. Empty for other kinds.\n- `workloads`:
        up to five workloads that use it, as `namespace/name`.\n- `state`: `Running`
        if one of them runs, otherwise `Stopped` by evictd or `Exited`. `Unused`\n
        \ for a volume without a container. Empty for other kinds.\n- `path`: where
        it is on the host, if that is one place.\n- `time`: when it was measured.
        An item without it has no growth.\n- `recent`: its change since the previous
        measurement, unless that is outdated.\n- `trend`: its change in about the
        last day, or since it was first measured.\n- `remedy`: what frees it, in a
        sentence. `command` is a shell command to go with it."
      type: object
      properties:
        kind:
          type: string
        usedBytes:
          type: integer
        inodesUsed:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        name:
          type: string
          default: ''
        workloads:
          type: array
          items:
            type: string
          default: []
        state:
          type: string
          default: ''
        path:
          type: string
          default: ''
        time:
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        recent:
          anyOf:
          - $ref: '#/components/schemas/UsageChange'
          - type: 'null'
          default: null
        trend:
          anyOf:
          - $ref: '#/components/schemas/UsageChange'
          - type: 'null'
          default: null
        remedy:
          type: string
          default: ''
        command:
          type: string
          default: ''
      required:
      - kind
      - usedBytes
    UsageChange:
      title: UsageChange
      description: How much an item grew in the `seconds` before its measurement.
        Negative if it shrank.
      type: object
      properties:
        seconds:
          anyOf:
          - type: integer
          - type: number
        bytes:
          type: integer
        inodes:
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required:
      - seconds
      - bytes
