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
        anyOf:
        - $ref: '#/components/schemas/Observation'
        - $ref: '#/components/schemas/HandWrittenObservation'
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
    AcceptedHolds:
      title: AcceptedHolds
      description: The holds that the evictor has stored for a node.
      type: object
      properties:
        revision:
          description: Increases with each change, so an older one shows that the
            broker has lost data.
          type: integer
          default: 0
        holds:
          description: The commands by the end of their topic, `{domain}/{key}/{name}`.
          type: object
          additionalProperties:
            $ref: '#/components/schemas/OperatorCommand'
          default: {}
      required: []
    Action:
      title: Action
      description: 'What the evictor decided to do about a node''s latest resource
        readings.


        - `Reclaim`: Unused data is deleted before any workload is evicted.'
      type: string
      enum:
      - None
      - Wait
      - Reclaim
      - Evict
    AddressChange:
      title: AddressChange
      description: A workload's IP address on one network, before it was stopped and
        after it started again.
      type: object
      properties:
        network:
          description: Its name in the container engine.
          type: string
        former:
          description: The address before the stop. Empty if the workload is new on
            the network, and took a stopped workload's address.
          type: string
        new:
          description: The address since the start.
          type: string
        takenFrom:
          description: The `namespace/name` of the workload that last had `new`, or
            empty if none is known.
          type: string
          default: ''
        lostTo:
          description: The `namespace/name` of the workload that now has `former`,
            or empty if none is known.
          type: string
          default: ''
      required:
      - network
      - former
      - new
    AddressChanged:
      title: AddressChanged
      description: A workload has returned with other IP addresses.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        pod:
          description: The instance that has the new addresses.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        addressChanges:
          description: One entry for each network on which its address differs.
          type: array
          items:
            $ref: '#/components/schemas/AddressChange'
          default: []
        proxies:
          description: The workloads whose `reloadCommand` is run for it.
          type: array
          items:
            type: string
          default: []
        staleProxies:
          description: The proxies without one that the responder's status now lists.
          type: array
          items:
            type: string
          default: []
        isHarmless:
          description: No running workload can have cached the former address, so
            it is not notified.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: AddressChanged
          type: string
      required:
      - reason
      - message
      - pod
      - proxies
    Beneficiary:
      title: Beneficiary
      description: A workload for whose sake others were stopped, and whether that
        has helped.
      type: object
      properties:
        pod:
          description: The workload that the stops were meant to help.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        signal:
          description: The signal for which the victims were stopped.
          type: string
        victims:
          description: The workloads that were stopped for it.
          type: array
          items:
            $ref: '#/components/schemas/PodReference'
        time:
          description: When the victims were stopped.
          type: string
          format: date-time
        until:
          description: When this entry expires. Unless it is pending, nothing is stopped
            for it until then.
          type: string
          format: date-time
        outcome:
          description: What became of a workload that others were stopped for, unless
            it was helped.
          default: Pending
          allOf:
          - $ref: '#/components/schemas/Fate'
        cause:
          description: Its growth, if the victims yielded to it. Null if it was starved.
          anyOf:
          - $ref: '#/components/schemas/Cause'
          - type: 'null'
          default: null
        starvedPercent:
          description: The share of time in which it was starved, at `time`.
          type: number
          default: 0
        usage:
          description: Its memory with file cache at `time`, in bytes.
          anyOf:
          - type: integer
          - type: number
          default: 0
        isShort:
          description: A hard threshold was met in the latest sample since.
          type: boolean
          default: false
      required:
      - pod
      - signal
      - victims
      - time
      - until
    BlockerKind:
      title: BlockerKind
      description: 'What a restore waits for.


        - `Operator`: A command or setting, such as a hold or `restore: manual`.

        - `Unwanted`: The `wait` in its `Stopped` record.

        - `Memory`: It was stopped for another resource, but memory is short too.

        - `Address`: It would take the address of a workload that cannot start first.'
      type: string
      enum:
      - Operator
      - Unwanted
      - Runtime
      - Stopping
      - Pressure
      - Headroom
      - Memory
      - Wait
      - Recovery
      - Dependency
      - Readiness
      - Pacing
      - Address
    Boundary:
      title: Boundary
      description: 'What a workload''s growth is heading for.


        - `Limit`: Its own limit.

        - `Full`: The end of a disk that is already below its threshold.'
      type: string
      enum:
      - Threshold
      - Limit
      - RestartAbove
      - Full
    Candidates:
      title: Candidates
      description: 'Which workloads may be evicted under node pressure.


        - `auto`: The same candidates as `LABELLED`. `classify` decides about the
        other containers.'
      type: string
      enum:
      - all
      - labelled
      - auto
    Cause:
      title: Cause
      description: Growth that explains pressure. Amounts are bytes or PIDs.
      type: object
      properties:
        pod:
          description: A workload, or a host process as `host/NAME-PID`. Null if the
            growth is outside all workloads, and no single process explains it.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
        before:
          description: Its baseline usage.
          type: integer
        usage:
          description: Its usage after the growth.
          type: integer
        seconds:
          description: The time that the growth took.
          type: number
        replicas:
          description: How many replicas of its service have grown; 0 if it grew alone.
          type: integer
          default: 0
        serviceGrowth:
          description: The total growth of those replicas; 0 if it grew alone.
          type: integer
          default: 0
      required:
      - pod
      - before
      - usage
      - seconds
    CauseGrowth:
      title: CauseGrowth
      description: How much the cause has grown, in the unit of the signal, such as
        bytes or PIDs.
      type: object
      properties:
        workload:
          description: Its `namespace/name`, or empty for usage outside all workloads.
          type: string
          maxLength: 1000
          default: ''
        before:
          description: Its usage before the growth. Null for a disk, and for `restartAbove`.
          anyOf:
          - type: integer
            minimum: 0
            maximum: 9223372036854775807
          - type: 'null'
          default: null
        amount:
          description: Its usage after the growth. For a disk, what it wrote in `seconds`,
            and not a total.
          type: integer
          minimum: 0
          maximum: 9223372036854775807
        seconds:
          description: The time that the growth took. It is 0 with `program` or `restartAbove`.
          type: number
          minimum: 0
          maximum: 9223372036854775807
          default: 0
        restartAbove:
          description: For a restart, the level in bytes that `amount` exceeds.
          anyOf:
          - type: integer
            minimum: 0
            maximum: 9223372036854775807
          - type: 'null'
          default: null
        program:
          description: If set, `before` and `amount` are the memory of this one process
            of the workload.
          type: string
          maxLength: 1000
          default: ''
        replicas:
          description: How many replicas of its service grew; 0 if it grew alone.
          type: integer
          minimum: 0
          maximum: 9223372036854775807
          default: 0
        serviceGrowth:
          description: The total growth of those replicas; 0 if it grew alone.
          type: integer
          minimum: 0
          maximum: 9223372036854775807
          default: 0
        starved:
          description: The workload that the growth has starved of memory, or empty
            if there is none.
          type: string
          maxLength: 1000
          default: ''
        isAutomatic:
          description: 'No label or entry opts `workload` in; only `candidates: auto`
            does.'
          type: boolean
          default: false
      required:
      - amount
    CauseRate:
      title: CauseRate
      description: How fast a cause grew just before a workload yielded to it.
      type: object
      properties:
        cause:
          description: Growth that explains pressure. Amounts are bytes or PIDs.
          allOf:
          - $ref: '#/components/schemas/Cause'
        perSecond:
          description: Its growth in bytes or PIDs.
          type: number
      required:
      - cause
      - perSecond
    CommandState:
      title: CommandState
      description: The progress of an operator command.
      type: string
      enum:
      - InForce
      - Waiting
      - Done
      - Refused
      - Expired
    CommandVerb:
      title: CommandVerb
      description: The operation that an operator command requests.
      type: string
      enum:
      - Hold
      - Restore
      - Forget
    Concern:
      title: Concern
      description: A state that has held without a break from `since` until the latest
        sample.
      type: object
      properties:
        kind:
          description: The kind of a lasting state.
          allOf:
          - $ref: '#/components/schemas/ConcernKind'
        since:
          description: When the state began.
          type: string
          format: date-time
        subject:
          description: The signal for `Unrelieved`, `DiskFull` and `DiskFilling`,
            the service for `Unlisted` and `ExposedStore`, nothing for `NoCandidates`,
            and otherwise the workload.
          type: string
          default: ''
        workload:
          description: For a signal, the workload that causes the state or, for starvation,
            suffers it, if known.
          type: string
          default: ''
        hard:
          description: The unrelieved threshold is a hard one.
          type: boolean
          default: false
        detail:
          description: A clause for people, with what only the evictor knows.
          type: string
          default: ''
        advice:
          description: A clause for people, with the remedy.
          type: string
          default: ''
      required:
      - kind
      - since
    ConcernKind:
      title: ConcernKind
      description: 'The kind of a lasting state.


        - `Unrelieved`: A threshold stays met, and evictions do not help.

        - `DiskFilling`: A disk fills within hours.

        - `CrashLoop`: A workload is stopped again and again, with long waits.

        - `Stuck`: A workload hangs at its own limit.

        - `ExposedStore`: `lastResort` may stop a data store.'
      type: string
      enum:
      - Unrelieved
      - DiskFull
      - DiskFilling
      - CrashLoop
      - Stuck
      - Growth
      - NoCandidates
      - ExposedStore
      - Unlisted
    Condition:
      title: Condition
      description: A Kubernetes condition on a request or an Eviction. Timestamps
        have whole seconds.
      type: object
      properties:
        type:
          description: At most one of the two types is True, and it tells how the
            eviction ended.
          allOf:
          - $ref: '#/components/schemas/RequestConditionType'
        status:
          description: Whether a condition holds.
          allOf:
          - $ref: '#/components/schemas/ConditionStatus'
        reason:
          description: Why a request or Eviction has its Failed and TargetEvicted
            conditions.
          anyOf:
          - $ref: '#/components/schemas/ConditionReason'
          - const: ''
          default: ''
        message:
          description: The reason in words, which can change between releases.
          type: string
          default: ''
        lastTransitionTime:
          description: When `status` last changed.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        observedGeneration:
          description: The object's generation from which it was derived.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required:
      - type
      - status
    ConditionReason:
      title: ConditionReason
      description: 'Why a request or Eviction has its Failed and TargetEvicted conditions.


        `DryRun`, `Expired` and `Unconfirmed` are evictd''s extensions.


        - `AwaitingEviction`: The eviction has not ended.

        - `EvictionInvalid`: The request was rejected or refused, or the node does
        not list its pod.

        - `NoFurtherResponder`: Every responder has had its turn, and the target still
        runs.

        - `PodDeleted`: The instance no longer runs, although its container may still
        exist.

        - `PodTerminal`: The node lists the pod in a final phase.

        - `Expired`: The request has reached its `expirationTime`.'
      type: string
      enum:
      - AwaitingEviction
      - EvictionInvalid
      - CanceledDueToNoRequesters
      - NoFurtherResponder
      - Succeeded
      - PodDeleted
      - PodTerminal
      - EvictionFailed
      - DryRun
      - Expired
      - Unconfirmed
    ConditionStatus:
      title: ConditionStatus
      description: Whether a condition holds.
      type: string
      enum:
      - 'True'
      - 'False'
      - Unknown
    ConditionType:
      title: ConditionType
      description: The kind of resource that a node condition is about. They are published
        in this order.
      type: string
      enum:
      - MemoryPressure
      - DiskPressure
      - PIDPressure
    ConfigurationStatus:
      title: ConfigurationStatus
      description: The configuration file that a worker runs with, and the result
        of its last reload.
      type: object
      properties:
        file:
          description: Its path, or empty if there is none.
          type: string
          default: ''
        fileVersion:
          description: Its size and modification time when it was read.
          type: string
          default: ''
        reloadUid:
          description: The `uid` of the ReloadRequest that this answers.
          type: string
          default: ''
        error:
          description: Why its current content was rejected, or empty if it was not.
          type: string
          default: ''
        changes:
          description: What the last reload applied, in words.
          type: array
          items:
            type: string
          default: []
        needsRestart:
          description: The keys whose new values are not in effect.
          type: array
          items:
            type: string
          default: []
        referenceError:
          description: Which referenced files are unusable, and what stands in for
            them.
          type: string
          default: ''
        suspended:
          description: Which reclaim steps do not run because of an error in their
            `keep` list.
          type: string
          default: ''
        detectedEngine:
          description: The URL of the container engine that the worker found at its
            start, and empty if it found none. Null if it did not look for one.
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required: []
    Container:
      title: Container
      description: A container in a pod's spec.
      type: object
      properties:
        name:
          description: Unique within the pod, and the same as in its statistics.
          type: string
          default: ''
        requests:
          description: What it has reserved, in bytes or cores by resource name.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        limits:
          description: The most that it may use, in bytes or cores by resource name.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        restartPolicy:
          description: '`Always` makes an init container a sidecar.'
          anyOf:
          - type: string
          - type: 'null'
          default: null
        finishTime:
          description: Set once the container has exited.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
      required: []
    ContainerStatistics:
      title: ContainerStatistics
      description: One container's usage.
      type: object
      properties:
        name:
          description: That of its entry in the pod's `containers`.
          type: string
          default: ''
        memory:
          description: Its part of the pod's memory.
          anyOf:
          - $ref: '#/components/schemas/MemoryStatistics'
          - type: 'null'
          default: null
        rootfs:
          description: The disk usage of its writable layer.
          anyOf:
          - $ref: '#/components/schemas/FileSystemStatistics'
          - type: 'null'
          default: null
        logs:
          description: The disk usage of the output that its engine has stored.
          anyOf:
          - $ref: '#/components/schemas/FileSystemStatistics'
          - type: 'null'
          default: null
      required: []
    Decision:
      title: Decision
      description: The result of one eviction pass on a node.
      type: object
      properties:
        node:
          description: The same as in the topic.
          type: string
        time:
          description: When the evictor decided.
          type: string
          format: date-time
        sequence:
          description: That of the Pressure, and so of the observation, that was decided
            on.
          type: integer
        mode:
          description: The mode in effect. It is `observe` instead of `act` while
            no workload has opted in.
          allOf:
          - $ref: '#/components/schemas/Mode'
        action:
          description: What the evictor decided to do about a node's latest resource
            readings.
          allOf:
          - $ref: '#/components/schemas/Action'
        reason:
          description: Why the evictor chose that action, in words.
          type: string
        judged:
          description: For each signal, the time of the last observation that the
            evictor has used.
          type: object
          additionalProperties:
            type: string
            format: date-time
          default: {}
        signal:
          description: The signal that was acted on, or null if there is none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        hard:
          description: Whether the threshold of `signal` is a hard one. Null without
            a threshold.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        ranking:
          description: The first workloads in the order of eviction, each with its
            verdict.
          type: array
          items:
            $ref: '#/components/schemas/RankedPod'
          default: []
        rankingTotal:
          description: The number of ranked workloads, including those that `ranking`
            leaves out.
          type: integer
          default: 0
        evictionRequests:
          description: The names of the evictor's requests that are not withdrawn.
          type: array
          items:
            type: string
          default: []
        order:
          description: The `uid` of the reclaim order that belongs to this pass, if
            any.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        absent:
          description: The latest 100 workloads that evictd has stopped and not restored.
          type: array
          items:
            $ref: '#/components/schemas/PendingRestore'
          default: []
        falls:
          description: The stop counts of the 100 workloads that were stopped last.
          type: array
          items:
            $ref: '#/components/schemas/StopHistory'
          default: []
        evictions:
          description: The eviction times of the 100 workloads that were evicted last.
          type: array
          items:
            $ref: '#/components/schemas/PastEvictions'
          default: []
        passedOver:
          description: The latest 100 workloads that are skipped after a failed eviction.
          type: array
          items:
            $ref: '#/components/schemas/SkippedWorkload'
          default: []
        wishes:
          description: The status of the latest 100 operator commands.
          type: array
          items:
            $ref: '#/components/schemas/OperatorCommandStatus'
          default: []
        losses:
          description: How fast each file system is filling, if that affects the decision.
          type: array
          items:
            $ref: '#/components/schemas/DiskDecline'
          default: []
        reclaims:
          description: What was or would be reclaimed for each signal under pressure.
          type: array
          items:
            $ref: '#/components/schemas/ReclaimOutcome'
          default: []
        relieved:
          description: For each disk signal, the latest workload stopped during the
            current threshold breach.
          type: object
          additionalProperties:
            $ref: '#/components/schemas/PodReference'
          default: {}
        shortfall:
          description: What memory or PID evictions must free. Null for other resources,
            or without pressure.
          anyOf:
          - $ref: '#/components/schemas/Shortfall'
          - type: 'null'
          default: null
        reliefs:
          description: What recent memory or PID evictions have freed.
          type: array
          items:
            $ref: '#/components/schemas/Relief'
          default: []
        candidates:
          description: The node's setting, for clients without its configuration.
          anyOf:
          - $ref: '#/components/schemas/Candidates'
          - type: 'null'
          default: null
        leaks:
          description: The workloads that are on course to exhaust the host or their
            limit.
          type: array
          items:
            $ref: '#/components/schemas/SuspectedLeak'
          default: []
        restorePlans:
          description: When evicted workloads start again. A plan is kept for ten
            minutes after that.
          type: array
          items:
            $ref: '#/components/schemas/RestorePlan'
          default: []
        steered:
          description: The causes whose OOM score is raised. Empty unless `mode` is
            set to `act`.
          type: array
          items:
            $ref: '#/components/schemas/Cause'
          default: []
        forecasts:
          description: What the present growth will lead to, soonest first; at most
            10.
          type: array
          items:
            $ref: '#/components/schemas/GrowthForecast'
          default: []
        raisedRestartLevels:
          description: By UID, the level in bytes that replaces a `restartAbove` which
            is too low.
          type: object
          additionalProperties:
            type: integer
          default: {}
        nextObservationSeconds:
          description: How soon a restore or an ended process needs another sample,
            if at all.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        configuredMode:
          description: The node's `mode` setting. Null from releases before 0.4.0.
          anyOf:
          - $ref: '#/components/schemas/Mode'
          - type: 'null'
          default: null
        beneficiaries:
          description: The workloads that others were just stopped for, or were stopped
            for in vain.
          type: object
          additionalProperties:
            $ref: '#/components/schemas/Beneficiary'
          default: {}
        processEvictions:
          description: The evictions of single processes that are being checked or
            have failed.
          type: array
          items:
            $ref: '#/components/schemas/ProcessEviction'
          default: []
        evictProcesses:
          description: The node's setting, for clients without its configuration.
          type: boolean
          default: false
        stuck:
          description: The workloads that hang at their own memory or PID limit.
          type: array
          items:
            $ref: '#/components/schemas/StuckWorkload'
          default: []
        concerns:
          description: Up to 100 lasting states, for the open problems. Null before
            release 0.8.0.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/Concern'
          - type: 'null'
          default: null
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
      required:
      - node
      - time
      - sequence
      - mode
      - action
      - reason
    DeclaredResponder:
      title: DeclaredResponder
      description: A responder that a pod lists for its own eviction. The deadlines
        are an evictd extension.
      type: object
      properties:
        name:
          description: Its `{domain}/{key}`, such as `acme.io/drain`.
          type: string
          pattern: ^[^/\s]+/[^/\s]+$
        priority:
          description: From 1,000 to 100,000. Higher priorities run first.
          type: integer
        startDeadlineSeconds:
          description: The longest silence before its first report.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        heartbeatDeadlineSeconds:
          description: The longest silence between its reports.
          anyOf:
          - type: number
          - type: 'null'
          default: null
      required:
      - name
      - priority
    DeliveryFailure:
      title: DeliveryFailure
      description: A notification URL to which every recent delivery has failed.
      type: object
      properties:
        target:
          description: The URL without its credentials.
          type: string
        since:
          description: When the first of those deliveries failed.
          type: string
          format: date-time
        error:
          description: The reason of the latest failure.
          type: string
          default: ''
      required:
      - target
      - since
    DiskDecline:
      title: DiskDecline
      description: The decline in a file system's free space or inodes between two
        disk usage scans.
      type: object
      properties:
        signal:
          description: The first signal that measures the file system.
          type: string
        lost:
          description: The decline, in bytes or inodes.
          anyOf:
          - type: integer
          - type: number
        seconds:
          description: The time between the two scans.
          anyOf:
          - type: integer
          - type: number
        unattributed:
          description: The amount written by no known workload.
          anyOf:
          - type: integer
          - type: number
        growing:
          description: Up to 100 workloads, fastest-growing first.
          type: array
          items:
            $ref: '#/components/schemas/DiskGrowth'
          default: []
      required:
      - signal
      - lost
      - seconds
      - unattributed
    DiskFilling:
      title: DiskFilling
      description: A disk is expected to fill. The event's subject is the writer,
        if a workload is to blame.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The one that grows. It is `host/unattributed` if no workload
            explains the growth of a disk.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        usage:
          description: What it uses now, in bytes, inodes or PIDs.
          type: integer
          default: 0
        perSecond:
          description: Its present growth rate.
          type: number
          default: 0
        boundary:
          description: What a workload's growth is heading for.
          anyOf:
          - $ref: '#/components/schemas/Boundary'
          - const: ''
          default: ''
        level:
          description: The amount at which it reaches the boundary.
          type: integer
          default: 0
        expectedTime:
          description: When it reaches the boundary at this rate.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        outcome:
          description: What happens when the growth reaches its boundary.
          anyOf:
          - $ref: '#/components/schemas/Outcome'
          - const: ''
          default: ''
        victims:
          description: The workloads that are evicted then, in order. They need not
            include `pod`.
          type: array
          items:
            $ref: '#/components/schemas/PodReference'
          default: []
        exemption:
          description: Why `pod` is not among the victims. Empty if it is eligible.
          anyOf:
          - $ref: '#/components/schemas/Obstacle'
          - const: ''
          default: ''
        hard:
          description: The eviction is hard, so that only a hold with `includeHard`
            prevents it.
          type: boolean
          default: false
        dryRun:
          description: The node is not in `act` mode, so evictd only reports the eviction.
          type: boolean
          default: false
        steered:
          description: Its OOM score is raised.
          type: boolean
          default: false
        reclaimsFirst:
          description: Disk space is reclaimed first, which may avoid the eviction.
          type: boolean
          default: false
        fullTime:
          description: When the disk will be full if nothing is done. Null for other
            resources.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        process:
          description: The program, if the victim is one of its own processes, `WORKLOAD.PROGRAM-PID`.
          type: string
          default: ''
        service:
          description: Set if several replicas fill a disk. `usage` and `perSecond`
            are then their totals.
          type: string
          default: ''
        stepSeconds:
          description: The time between the steps in which a disk fills; 0 if it fills
            evenly.
          type: number
          default: 0
        logging:
          description: The workload fills the disk with its log.
          type: boolean
          default: false
        returnsSoon:
          description: The `Stop` is followed by a restore within seconds, and so
            acts as a restart.
          type: boolean
          default: false
        urgent:
          description: Only hours are left.
          type: boolean
          default: false
        rate:
          description: The growth in words, such as `8Mi per second`.
          type: string
          default: ''
        outlook:
          description: A clause that says what will happen, and when.
          type: string
          default: ''
        remedy:
          description: What the operator can do, in words.
          type: string
          default: ''
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: DiskFilling
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - usage
      - perSecond
      - boundary
      - level
      - expectedTime
      - outcome
      - urgent
      - rate
      - outlook
      - remedy
    DiskFull:
      title: DiskFull
      description: Writes to a disk fail. The event's subject is the writer, if a
        workload is to blame.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        available:
          description: What is left, in bytes or inodes as `signal` says.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        capacity:
          description: The size of the disk, in the same unit.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        growth:
          description: How much the cause has grown, in the unit of the signal, such
            as bytes or PIDs.
          anyOf:
          - $ref: '#/components/schemas/CauseGrowth'
          - type: 'null'
          default: null
        remedy:
          description: What the operator can do, in words.
          type: string
          default: ''
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: DiskFull
          type: string
      required:
      - reason
      - message
      - signal
      - available
      - capacity
      - remedy
    DiskGrowth:
      title: DiskGrowth
      description: 'How much a pod''s writable layer, logs and volumes grew between
        two disk usage scans.


        Amounts are in the signal''s unit, bytes or inodes.'
      type: object
      properties:
        pod:
          description: The workload that wrote.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        grown:
          description: Its growth in the whole period.
          type: integer
        seconds:
          description: The time between the two scans.
          anyOf:
          - type: integer
          - type: number
        perSecond:
          description: Its average growth rate in that period.
          anyOf:
          - type: integer
          - type: number
        lost:
          description: The signal's decline over the same period.
          anyOf:
          - type: integer
          - type: number
        left:
          description: The signal's value at the second scan.
          anyOf:
          - type: integer
          - type: number
        logs:
          description: The part of `grown` that is in logs.
          type: integer
          default: 0
        volumes:
          description: The part of `grown` that is in volumes and bind mounts.
          type: integer
          default: 0
        deleted:
          description: The part of `grown` that is in deleted files which the pod
            still has open.
          type: integer
          default: 0
        sustained:
          description: The pod's steady growth beyond its earlier peak. Zero for a
            burst of up to a minute.
          type: integer
          default: 0
        latestSeconds:
          description: The length of the most recent scan interval. If zero, the whole
            period stands in for it.
          anyOf:
          - type: integer
          - type: number
          default: 0
        latestPerSecond:
          description: The pod's growth rate in that interval.
          anyOf:
          - type: integer
          - type: number
          default: 0
        latestLostPerSecond:
          description: The signal's rate of decline in that interval.
          anyOf:
          - type: integer
          - type: number
          default: 0
        untilPeak:
          description: How much more the pod can write within an earlier peak that
            fits, as a cache or a rotated log does. Null if it has no such peak.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        truncated:
          description: '`untilPeak` is what the pod can write before a reclaim truncates
            its log.'
          type: boolean
          default: false
      required:
      - pod
      - grown
      - seconds
      - perSecond
      - lost
      - left
    DiskInventory:
      title: DiskInventory
      description: What uses a node's disks.
      type: object
      properties:
        time:
          description: When the collector compiled it. An item can have been measured
            earlier.
          type: string
          format: date-time
        fileSystems:
          description: One entry for each monitored file system, however many roles
            it has.
          type: array
          items:
            $ref: '#/components/schemas/FileSystemInventory'
          default: []
        problems:
          description: Sentences that say what is left to the `Rest`, or counted twice.
          type: array
          items:
            type: string
          default: []
      required:
      - time
    DiskItem:
      title: DiskItem
      description: One consumer of disk space. Only hard links and shared blocks can
        count for two items.
      type: object
      properties:
        kind:
          description: What kind of data a consumer of disk space is.
          allOf:
          - $ref: '#/components/schemas/ItemKind'
        usedBytes:
          description: The space that it occupies on this file system.
          type: integer
        inodesUsed:
          description: Its files and directories. Omitted if they are not counted.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        name:
          description: The workload, the volume's name or the bind mount's host path.
            Empty for other kinds.
          type: string
          default: ''
        workloads:
          description: Up to five workloads that use it, as `namespace/name`.
          type: array
          items:
            type: string
          default: []
        state:
          description: The state of an item's workloads. Of several, the first in
            this order applies.
          anyOf:
          - $ref: '#/components/schemas/ItemState'
          - const: ''
          default: ''
        path:
          description: Where it is on the host, if that is one place.
          type: string
          default: ''
        time:
          description: When it was measured. An item without it has no growth.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        recent:
          description: Its change since the previous measurement, unless that is outdated.
          anyOf:
          - $ref: '#/components/schemas/UsageChange'
          - type: 'null'
          default: null
        trend:
          description: Its change in about the last day, or since it was first measured.
          anyOf:
          - $ref: '#/components/schemas/UsageChange'
          - type: 'null'
          default: null
        remedy:
          description: What frees it, in a sentence.
          type: string
          default: ''
        command:
          description: A shell command to go with `remedy`.
          type: string
          default: ''
      required:
      - kind
      - usedBytes
    DrainRecord:
      title: DrainRecord
      description: The drain that stopped a workload.
      type: object
      properties:
        reason:
          description: The text that the operator gave for it.
          type: string
          default: ''
        bootId:
          description: The boot during which the drain, or its last reminder, happened.
          type: string
          default: ''
      required: []
    DryRunFinished:
      title: DryRunFinished
      description: A dry run has passed through all of its responders, and stopped
        nothing.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        cause:
          description: The reason of the Failed condition.
          anyOf:
          - $ref: '#/components/schemas/ConditionReason'
          - const: ''
          default: ''
        mode:
          description: The node's mode, which may be why nothing was stopped.
          anyOf:
          - $ref: '#/components/schemas/Mode'
          - const: ''
          default: ''
        round:
          description: How often the whole chain ended without evicting the target
            before this Eviction.
          type: integer
          default: 0
        reason:
          description: Tells which event this is.
          const: DryRunFinished
          type: string
      required:
      - reason
      - message
      - signal
      - node
      - eviction
      - dryRun
      - cause
      - mode
      - round
    Event:
      title: Event
      description: A CloudEvents 1.0 JSON object.
      type: object
      properties:
        id:
          description: An event that is repeated after a crash keeps its ID, so consumers
            should deduplicate by it.
          type: string
        source:
          description: The publisher, as `evictd/v1/{node}/{worker}`.
          type: string
        type:
          description: '`evictd.{reason}.v1`, with the reason that `data` and the
            topic also have.'
          type: string
        time:
          description: When it happened, on the publisher's clock.
          type: string
          format: date-time
        data:
          description: The details, whose fields depend on `reason`.
          oneOf:
          - $ref: '#/components/schemas/AddressChanged'
          - $ref: '#/components/schemas/DiskFilling'
          - $ref: '#/components/schemas/DiskFull'
          - $ref: '#/components/schemas/DryRunFinished'
          - $ref: '#/components/schemas/Evicted'
          - $ref: '#/components/schemas/EvictionCanceled'
          - $ref: '#/components/schemas/EvictionDidNotHelp'
          - $ref: '#/components/schemas/EvictionFailed'
          - $ref: '#/components/schemas/EvictionLoop'
          - $ref: '#/components/schemas/EvictionRequested'
          - $ref: '#/components/schemas/EvictionThresholdMet'
          - $ref: '#/components/schemas/Forgotten'
          - $ref: '#/components/schemas/GrowthAccelerated'
          - $ref: '#/components/schemas/ImageGCFinished'
          - $ref: '#/components/schemas/LeakSuspected'
          - $ref: '#/components/schemas/MessageIgnored'
          - $ref: '#/components/schemas/MessageRejected'
          - $ref: '#/components/schemas/NodeHasDiskPressure'
          - $ref: '#/components/schemas/NodeHasInsufficientMemory'
          - $ref: '#/components/schemas/NodeHasInsufficientPID'
          - $ref: '#/components/schemas/NodeHasNoDiskPressure'
          - $ref: '#/components/schemas/NodeHasSufficientMemory'
          - $ref: '#/components/schemas/NodeHasSufficientPID'
          - $ref: '#/components/schemas/NothingLeftToEvict'
          - $ref: '#/components/schemas/OOMKillLoop'
          - $ref: '#/components/schemas/OOMScoreRaised'
          - $ref: '#/components/schemas/OOMScoreRestored'
          - $ref: '#/components/schemas/ObservationStale'
          - $ref: '#/components/schemas/ProcessEvicted'
          - $ref: '#/components/schemas/ProcessEvictionFailed'
          - $ref: '#/components/schemas/ProtectionDegraded'
          - $ref: '#/components/schemas/ProxyReloadFailed'
          - $ref: '#/components/schemas/ProxyReloaded'
          - $ref: '#/components/schemas/ReclaimFinished'
          - $ref: '#/components/schemas/RequesterWithdrew'
          - $ref: '#/components/schemas/ResponderActive'
          - $ref: '#/components/schemas/ResponderCompleted'
          - $ref: '#/components/schemas/ResponderInterrupted'
          - $ref: '#/components/schemas/ResponderStale'
          - $ref: '#/components/schemas/RespondersOmitted'
          - $ref: '#/components/schemas/RestartAboveIgnored'
          - $ref: '#/components/schemas/RestartFailed'
          - $ref: '#/components/schemas/Restored'
          - $ref: '#/components/schemas/RunningAgain'
          - $ref: '#/components/schemas/SourceFailed'
          - $ref: '#/components/schemas/StillDrained'
          - $ref: '#/components/schemas/StillStopped'
          - $ref: '#/components/schemas/StuckAtLimit'
          - $ref: '#/components/schemas/SystemOOM'
          - $ref: '#/components/schemas/WishAnswered'
          - $ref: '#/components/schemas/WouldEvict'
        subject:
          description: The workload that it concerns, as `namespace/name`, or null
            if it concerns no single one.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        sequence:
          description: Rises by one with each event of a source, and jumps when that
            restarts.
          type: integer
          default: 0
        datacontenttype:
          description: The format of `data`, which is always JSON.
          type: string
          default: application/json
        specversion:
          description: The version of CloudEvents, not of evictd.
          type: string
          default: '1.0'
      required:
      - id
      - source
      - type
      - time
      - data
    Evicted:
      title: Evicted
      description: The target of an Eviction has terminated.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The instance that has terminated.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        service:
          description: Its service, if that has another name, as it does for a replica.
          type: string
          default: ''
        cause:
          description: The workload or host process whose growth has caused the pressure.
          type: string
          default: ''
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        growth:
          description: How much the cause has grown, in the unit of the signal, such
            as bytes or PIDs.
          anyOf:
          - $ref: '#/components/schemas/CauseGrowth'
          - type: 'null'
          default: null
        note:
          description: A clause about the choice, such as why the victim is not the
            cause itself.
          type: string
          default: ''
        processFailure:
          description: How an attempt to end only one of its processes has failed.
          type: string
          default: ''
        requestReason:
          description: The text of a requester other than the evictor.
          type: string
          default: ''
        followers:
          description: The first few workloads that are evicted after it, because
            they stop together.
          type: array
          items:
            type: string
          default: []
        requesters:
          description: The `{domain}/{key}` of each requester that wanted the eviction
            at its end.
          type: array
          items:
            type: string
          default: []
        responder:
          description: The last responder that started, or null if none did or the
            kernel ended the target.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        failedResponders:
          description: The responders that completed with an error.
          type: array
          items:
            type: string
          default: []
        interruptedResponders:
          description: The responders that lost their turn while they were working.
          type: array
          items:
            type: string
          default: []
        skippedResponders:
          description: The responders that did not get to do their work.
          type: array
          items:
            type: string
          default: []
        forceKilled:
          description: The stop ended with SIGKILL.
          type: boolean
          default: false
        warnings:
          description: Why work may have been lost; empty after a clean stop.
          type: array
          items:
            type: string
          default: []
        restarting:
          description: It is started again at once, and `RunningAgain` follows.
          type: boolean
          default: false
        returnsSoon:
          description: The evictor plans to restore it at once, and `Restored` follows.
          type: boolean
          default: false
        restore:
          description: Whether and how an evicted workload runs again.
          anyOf:
          - $ref: '#/components/schemas/Outlook'
          - type: 'null'
          default: null
        outlook:
          description: A clause that says when or how it runs again, or empty. Null
            in earlier releases.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        backOff:
          description: Why its restore waits.
          type: string
          default: ''
        freesSpace:
          description: Under disk pressure, the stop has closed deleted files.
          type: boolean
          default: false
        oomKilled:
          description: The kernel's OOM killer ended it before evictd could.
          type: boolean
          default: false
        forced:
          description: Which requester escalated an Eviction to Hard, skipping custom
            responders, and when.
          anyOf:
          - $ref: '#/components/schemas/Forced'
          - type: 'null'
          default: null
        tookSeconds:
          description: The time from the creation of the Eviction to its end, in whole
            seconds.
          type: number
          default: 0
        simulated:
          description: It is on a demo node, so nothing was really stopped.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: Evicted
          type: string
      required:
      - pod
      - reason
      - message
      - signal
      - node
      - eviction
      - dryRun
      - requesters
      - responder
      - failedResponders
      - interruptedResponders
      - skippedResponders
      - forceKilled
      - warnings
      - restarting
      - outlook
      - forced
      - tookSeconds
    Eviction:
      title: Eviction
      description: One attempt to evict a workload. Only the controller publishes
        it.
      type: object
      properties:
        metadata:
          description: Its identity. `uid` tells it from a later Eviction with the
            same name.
          default: {}
          allOf:
          - $ref: '#/components/schemas/Metadata'
        spec:
          description: The target of an Eviction.
          default:
            target: {}
          allOf:
          - $ref: '#/components/schemas/EvictionSpec'
        status:
          description: An Eviction's conditions, requesters, responder progress, deadline
            and grace period.
          default:
            type: Soft
            dryRun: false
          allOf:
          - $ref: '#/components/schemas/EvictionStatus'
        apiVersion:
          description: The version of the Kubernetes API that it follows.
          type: string
        kind:
          description: Always `Eviction`, as Kubernetes requires.
          type: string
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
      required: []
    EvictionAction:
      title: EvictionAction
      description: 'How the built-in responder evicts a workload.


        - `stop`: Stop the workload, and restore it once the node has enough headroom.

        - `restart`: Stop the workload and start it again immediately, which frees
        leaked resources.

        - `webhook`: Leave the eviction to the configured webhooks. evictd stops it
        only in a hard eviction.'
      type: string
      enum:
      - stop
      - restart
      - webhook
    EvictionCanceled:
      title: EvictionCanceled
      description: An Eviction has ended because all of its requests were withdrawn.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        cause:
          description: The reason of the Failed condition.
          anyOf:
          - $ref: '#/components/schemas/ConditionReason'
          - const: ''
          default: ''
        mode:
          description: The node's mode, which may be why nothing was stopped.
          anyOf:
          - $ref: '#/components/schemas/Mode'
          - const: ''
          default: ''
        round:
          description: How often the whole chain ended without evicting the target
            before this Eviction.
          type: integer
          default: 0
        reason:
          description: Tells which event this is.
          const: EvictionCanceled
          type: string
      required:
      - reason
      - message
      - signal
      - node
      - eviction
      - dryRun
      - cause
      - mode
      - round
    EvictionDidNotHelp:
      title: EvictionDidNotHelp
      description: Workloads were stopped in vain for the sake of another.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The workload that the stops were meant to help.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        victims:
          description: The workloads that were stopped for it.
          type: array
          items:
            $ref: '#/components/schemas/PodReference'
          default: []
        time:
          description: When the victims were stopped.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        until:
          description: When this entry expires. Unless it is pending, nothing is stopped
            for it until then.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        outcome:
          description: What became of a workload that others were stopped for, unless
            it was helped.
          anyOf:
          - $ref: '#/components/schemas/Fate'
          - const: ''
          default: ''
        cause:
          description: Its growth, if the victims yielded to it. Null if it was starved.
          anyOf:
          - $ref: '#/components/schemas/Cause'
          - type: 'null'
          default: null
        starvedPercent:
          description: The share of time in which it was starved, at `time`.
          type: number
          default: 0
        usage:
          description: Its memory with file cache at `time`, in bytes.
          anyOf:
          - type: integer
          - type: number
          default: 0
        isShort:
          description: A hard threshold was met in the latest sample since.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: EvictionDidNotHelp
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - victims
      - time
      - until
      - outcome
      - cause
      - starvedPercent
      - usage
      - isShort
    EvictionFailed:
      title: EvictionFailed
      description: An Eviction has failed, or a request is invalid or has expired.
        Only pressure is notified.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        cause:
          description: The reason of the Failed condition.
          anyOf:
          - $ref: '#/components/schemas/ConditionReason'
          - const: ''
          default: ''
        mode:
          description: The node's mode, which may be why nothing was stopped.
          anyOf:
          - $ref: '#/components/schemas/Mode'
          - const: ''
          default: ''
        round:
          description: How often the whole chain ended without evicting the target
            before this Eviction.
          type: integer
          default: 0
        requester:
          description: Set for a request, whose event has only `node` and `cause`
            besides.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: EvictionFailed
          type: string
      required:
      - reason
      - message
    EvictionLoop:
      title: EvictionLoop
      description: A workload or its processes were evicted a third time in an hour,
        not counting requests.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        pod:
          description: The instance that was evicted last.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        evictions:
          description: Their number in `seconds`.
          type: integer
          default: 0
        seconds:
          description: The length of the period that was counted.
          type: number
          default: 0
        owner:
          description: On Kubernetes, the owner of the evicted pods.
          type: string
          default: ''
        service:
          description: Set if single processes of this service were ended.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: EvictionLoop
          type: string
      required:
      - reason
      - message
      - pod
      - evictions
      - seconds
    EvictionRequest:
      title: EvictionRequest
      description: A request to evict one workload.
      type: object
      properties:
        spec:
          description: The target and terms of an eviction request.
          allOf:
          - $ref: '#/components/schemas/EvictionRequestSpec'
        apiVersion:
          description: Optional, since there is only this version.
          type: string
          default: lifecycle.k8s.io/v1alpha1
          const: lifecycle.k8s.io/v1alpha1
        kind:
          description: Optional, since the topic implies it.
          type: string
          default: EvictionRequest
          const: EvictionRequest
        metadata:
          description: Optional, since the topic has the namespace and the name.
          default: {}
          allOf:
          - $ref: '#/components/schemas/Metadata'
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
      required:
      - spec
      patternProperties:
        ^(\$schema|status)$: {}
      additionalProperties: false
    EvictionRequestSpec:
      title: EvictionRequestSpec
      description: The target and terms of an eviction request.
      type: object
      properties:
        target:
          description: The workload instance, from the node's observation. It cannot
            change.
          allOf:
          - $ref: '#/components/schemas/Target'
        requester:
          description: The `{domain}/{key}` of the topic.
          type: string
          pattern: ^[^/\s]+/[^/\s]+$
        intent:
          description: To withdraw, repeat the whole request on the same topic with
            `Withdrawn`.
          allOf:
          - $ref: '#/components/schemas/Intent'
        type:
          description: The default is `Soft`, and an update may only be stricter.
            `Hard` needs `hardRequesters`.
          default: Soft
          allOf:
          - $ref: '#/components/schemas/RequestType'
        deadlineSeconds:
          description: When a `SoftWithDeadline` request, which requires it, becomes
            `Hard`.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        gracePeriodSeconds:
          description: The time that the workload gets to exit. The default is its
            own.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        dryRun:
          description: Only the responders that support a dry run take part, and nothing
            is stopped.
          type: boolean
          default: false
        reason:
          description: 'Why an eviction was requested: the signal, a message and kubelet-style
            annotations.'
          anyOf:
          - $ref: '#/components/schemas/Reason'
          - type: 'null'
          default: null
        expirationTime:
          description: From this time on the node's clock, no stop begins, and the
            request fails as `Expired`. A later time renews it.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        restart:
          description: Start the workload again after the stop, unless another request
            wants it stopped.
          type: boolean
          default: false
      required:
      - target
      - requester
      - intent
      if:
        properties:
          type:
            const: SoftWithDeadline
        required:
        - type
      then:
        properties:
          deadlineSeconds:
            type: number
        required:
        - deadlineSeconds
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    EvictionRequested:
      title: EvictionRequested
      description: The controller has accepted a request. Only a dry run for pressure
        is notified.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        node:
          description: The same as in the topic.
          type: string
          default: ''
        requester:
          description: Its `{domain}/{key}`, such as `evictd.io/node-pressure`.
          type: string
          default: ''
        request:
          description: The last level of the request's topic.
          type: string
          default: ''
        type:
          description: How long a request waits for custom responders, ordered from
            least to most strict.
          anyOf:
          - $ref: '#/components/schemas/RequestType'
          - const: ''
          default: ''
        dryRun:
          description: The request stops nothing.
          type: boolean
          default: false
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        growth:
          description: How much the cause has grown, in the unit of the signal, such
            as bytes or PIDs.
          anyOf:
          - $ref: '#/components/schemas/CauseGrowth'
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: EvictionRequested
          type: string
      required:
      - reason
      - message
      - signal
      - node
      - requester
      - request
      - type
      - dryRun
    EvictionSpec:
      title: EvictionSpec
      description: The target of an Eviction.
      type: object
      properties:
        target:
          description: The workload instance, which never changes.
          default: {}
          allOf:
          - $ref: '#/components/schemas/Target'
      required: []
    EvictionStatus:
      title: EvictionStatus
      description: An Eviction's conditions, requesters, responder progress, deadline
        and grace period.
      type: object
      properties:
        conditions:
          description: The Eviction has ended once `TargetEvicted` or `Failed` is
            True.
          type: array
          items:
            $ref: '#/components/schemas/Condition'
          default: []
        observedGeneration:
          description: The `metadata.generation` that this status describes.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        requesters:
          description: Everyone who has asked for it, including those who have withdrawn.
          type: array
          items:
            $ref: '#/components/schemas/RequesterStatus'
          default: []
        targetResponders:
          description: The chain of responders with their states. At most one is Active.
          type: array
          items:
            $ref: '#/components/schemas/TargetResponder'
          default: []
        responders:
          description: The progress that each of them has reported.
          type: array
          items:
            $ref: '#/components/schemas/ResponderStatus'
          default: []
        node:
          description: The same as in the topic.
          type: string
          default: ''
        type:
          description: The strictest type among its requests. `Hard` skips the custom
            responders.
          allOf:
          - $ref: '#/components/schemas/RequestType'
        gracePeriodSeconds:
          description: The shortest time to exit that a request sets. If omitted,
            the workload's own applies.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        deadlineTime:
          description: When the earliest `SoftWithDeadline` request makes it Hard.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        dryRun:
          description: No responder may change anything.
          type: boolean
        reason:
          description: 'Why an eviction was requested: the signal, a message and kubelet-style
            annotations.'
          anyOf:
          - $ref: '#/components/schemas/Reason'
          - type: 'null'
          default: null
        forced:
          description: Which requester escalated an Eviction to Hard, skipping custom
            responders, and when.
          anyOf:
          - $ref: '#/components/schemas/Forced'
          - type: 'null'
          default: null
        round:
          description: How often the whole chain ended without evicting the target
            before this Eviction.
          type: integer
          default: 0
        expirationTime:
          description: When its last request expires, after which no stop may begin.
            Null if one never does.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        restart:
          description: Every active request asks for a restart.
          type: boolean
          default: false
      required: []
    EvictionThresholdMet:
      title: EvictionThresholdMet
      description: A threshold is due, so the evictor begins to reclaim its resource.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        resource:
          description: A resource that can run low. It selects the victim ranking
            and is named in messages.
          anyOf:
          - $ref: '#/components/schemas/Resource'
          - const: ''
          default: ''
        available:
          description: The reading of the signal, in its unit.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        threshold:
          description: The absolute amount of `value`, in the signal's unit.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        value:
          description: The threshold as configured, such as `10%`.
          type: string
          default: ''
        hard:
          description: The threshold has no grace period.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: EvictionThresholdMet
          type: string
      required:
      - reason
      - message
      - signal
      - resource
      - available
      - threshold
      - value
      - hard
    Evidence:
      title: Evidence
      description: What shows a container's role, unless that is `Application`.
      type: string
      enum:
      - Image
      - Program
      - Port
      - Name
    Excess:
      title: Excess
      description: What an offender uses too much of.
      type: string
      enum:
      - memory
      - pids
      - logs
      - files
    Fate:
      title: Fate
      description: What became of a workload that others were stopped for, unless
        it was helped.
      type: string
      enum:
      - Pending
      - Killed
      - Ended
      - Starved
    FaultCode:
      title: FaultCode
      description: 'The kind of a worker''s problem, if it is one that programs need
        to recognize.


        - `Configuration`: The worker does not use all of its file, as its `ConfigurationStatus`
        also says.

        - `EngineMount`: The engine''s socket is not mounted, which lasts until the
        container is recreated.'
      type: string
      enum:
      - Configuration
      - EngineMount
    FieldProblem:
      title: FieldProblem
      description: One invalid field of a message.
      type: object
      properties:
        field:
          description: Its path, such as `spec.intent`, or `$` for the whole payload.
          type: string
        reason:
          description: Why it is invalid, with any remedy.
          type: string
      required:
      - field
      - reason
    FileSystemInventory:
      title: FileSystemInventory
      description: What uses one file system.
      type: object
      properties:
        names:
          description: 'Its roles: `nodefs`, `imagefs` and `containerfs` can be one
            file system. A data disk has one name, such as `disk:mnt:data`.'
          type: array
          items:
            type: string
        capacityBytes:
          description: Its size, including the space that is reserved for root.
          type: integer
        availableBytes:
          description: The free space, without that reserved for root.
          type: integer
        usedBytes:
          description: The occupied space, to which the items add up.
          type: integer
        inodes:
          description: How many files and directories it can hold. Omitted if it has
            no such limit.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodesUsed:
          description: How many files and directories it holds.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        items:
          description: Its consumers, largest first.
          type: array
          items:
            $ref: '#/components/schemas/DiskItem'
          default: []
        lowSignals:
          description: The signals of a data disk that are below their warning level.
          type: array
          items:
            type: string
          default: []
      required:
      - names
      - capacityBytes
      - availableBytes
      - usedBytes
    FileSystemStatistics:
      title: FileSystemStatistics
      description: Bytes and inodes of one writable layer, log, volume or file system.
      type: object
      properties:
        time:
          description: When it was measured, which can be well before the observation.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        availableBytes:
          description: The free space of the file system that it is on.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        capacityBytes:
          description: The size of the file system that it is on.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        usedBytes:
          description: The space that it occupies itself.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodesFree:
          description: The free inodes of the file system that it is on.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodes:
          description: All inodes of the file system that it is on.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodesUsed:
          description: The number of its own files and directories.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required: []
    Forced:
      title: Forced
      description: Which requester escalated an Eviction to Hard, skipping custom
        responders, and when.
      type: object
      properties:
        by:
          description: The requester's `{domain}/{key}`.
          type: string
        time:
          description: When the Eviction became Hard.
          type: string
          format: date-time
      required:
      - by
      - time
    Forgotten:
      title: Forgotten
      description: The workload will not be restored.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: Its `namespace/name`.
          type: string
          default: ''
        wished:
          description: An operator has asked for that. Otherwise the workload was
            removed.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: Forgotten
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - wished
    GatewayStatus:
      title: GatewayStatus
      description: Whether a gateway serves HTTP, and why it cannot do that or send
        notifications.
      type: object
      properties:
        serving:
          description: It accepts HTTP requests. If it does not and has no `error`,
            it is still starting.
          type: boolean
          default: false
        error:
          description: Why it cannot serve, or empty.
          type: string
          default: ''
        deliveryFailures:
          description: The notification URLs that it cannot reach.
          type: array
          items:
            $ref: '#/components/schemas/DeliveryFailure'
          default: []
      required: []
    GrowingWorkload:
      title: GrowingWorkload
      description: A workload that is filling a disk. Amounts are bytes or inodes.
      type: object
      properties:
        pod:
          description: Its `namespace/name`.
          type: string
        grown:
          description: Its growth in the whole period.
          anyOf:
          - type: integer
          - type: number
        seconds:
          description: The time between the two scans.
          type: number
        perSecond:
          description: Its average growth rate in that period.
          type: number
      required:
      - pod
      - grown
      - seconds
      - perSecond
    GrowthAccelerated:
      title: GrowthAccelerated
      description: A cause of pressure grows clearly faster since other workloads
        yielded to it.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The cause, which evictd cannot stop.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        victims:
          description: The workloads that were stopped in its place.
          type: array
          items:
            $ref: '#/components/schemas/PodReference'
          default: []
        beforePerSecond:
          description: Its growth in bytes or PIDs before those stops.
          type: number
          default: 0
        afterPerSecond:
          description: Its growth in bytes or PIDs since those stops.
          type: number
          default: 0
        reason:
          description: Tells which event this is.
          const: GrowthAccelerated
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - victims
      - beforePerSecond
      - afterPerSecond
    GrowthForecast:
      title: GrowthForecast
      description: 'What happens at `expectedTime` if a workload or host process keeps
        growing by `perSecond`.


        Amounts are in the unit of `signal`.'
      type: object
      properties:
        pod:
          description: The one that grows. It is `host/unattributed` if no workload
            explains the growth of a disk.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        signal:
          description: The signal that the growth lowers.
          type: string
        usage:
          description: What it uses now, in bytes, inodes or PIDs.
          type: integer
        perSecond:
          description: Its present growth rate.
          type: number
        boundary:
          description: What a workload's growth is heading for.
          allOf:
          - $ref: '#/components/schemas/Boundary'
        level:
          description: The amount at which it reaches the boundary.
          type: integer
        expectedTime:
          description: When it reaches the boundary at this rate.
          type: string
          format: date-time
        outcome:
          description: What happens when the growth reaches its boundary.
          allOf:
          - $ref: '#/components/schemas/Outcome'
        victims:
          description: The workloads that are evicted then, in order. They need not
            include `pod`.
          type: array
          items:
            $ref: '#/components/schemas/PodReference'
          default: []
        exemption:
          description: Why `pod` is not among the victims. Empty if it is eligible.
          anyOf:
          - $ref: '#/components/schemas/Obstacle'
          - const: ''
          default: ''
        hard:
          description: The eviction is hard, so that only a hold with `includeHard`
            prevents it.
          type: boolean
          default: false
        dryRun:
          description: The node is not in `act` mode, so evictd only reports the eviction.
          type: boolean
          default: false
        steered:
          description: Its OOM score is raised.
          type: boolean
          default: false
        reclaimsFirst:
          description: Disk space is reclaimed first, which may avoid the eviction.
          type: boolean
          default: false
        fullTime:
          description: When the disk will be full if nothing is done. Null for other
            resources.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        process:
          description: The program, if the victim is one of its own processes, `WORKLOAD.PROGRAM-PID`.
          type: string
          default: ''
        service:
          description: Set if several replicas fill a disk. `usage` and `perSecond`
            are then their totals.
          type: string
          default: ''
        stepSeconds:
          description: The time between the steps in which a disk fills; 0 if it fills
            evenly.
          type: number
          default: 0
        logging:
          description: The workload fills the disk with its log.
          type: boolean
          default: false
        returnsSoon:
          description: The `Stop` is followed by a restore within seconds, and so
            acts as a restart.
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
    HostProcess:
      title: HostProcess
      description: The total usage of the processes of one name that run outside all
        workloads.
      type: object
      properties:
        name:
          description: Their program, as the kernel abbreviates it.
          type: string
        pid:
          description: That of the largest one.
          type: integer
        count:
          description: The number of processes with this name.
          type: integer
          default: 1
        memoryBytes:
          description: Their anonymous and swapped memory.
          type: integer
          default: 0
        threads:
          description: The number of PIDs that they hold together.
          type: integer
          default: 1
      required:
      - name
      - pid
    IgnoreCause:
      title: IgnoreCause
      description: 'Why a message, or a part of it, had no effect.


        - `UnknownTopic`: The protocol has no such topic.

        - `OutputTopic`: Only evictd writes this topic, such as `pressure` or an Eviction.

        - `UnservedNode`: No evictd on this broker serves the node, or evictd already
        serves 100 nodes. Clear a node''s `observation` to make room.

        - `UnknownField`: A field, label or priority class was ignored, or a pod''s
        own field replaced one in its `spec`.

        - `InvalidValue`: A known field has no effect, such as `deadlineSeconds` in
        a Soft request, or `failed` without `completionTime`.

        - `UnknownSignal`: evictd has no such signal.

        - `NoThreshold`: No threshold watches the signal.

        - `MissingRequest`: A pod has a limit or is `Guaranteed`, but lacks the request
        by which it would be ranked.

        - `MissingUsage`: Only some pods have the usage by which they are ranked.
        Like the kubelet, `profile: kubelet` ranks a pod without `stats` first.

        - `MissingObservation`: A request waits, because its node has not listed any
        pods yet.

        - `MissingResponder`: An Eviction waits for its stop, because its node has
        no connected `responder` worker.

        - `MissingLayout`: The file systems have different capacities, but count as
        one because `layout` is not set.

        - `RetainedShorthand`: A shorthand observation arrived while the evaluator
        was offline.

        - `UnknownRequest`: A withdrawal or deletion is on another topic than the
        request.

        - `WithdrawnRequest`: The broker had an old copy of a request that has since
        been withdrawn.

        - `OutdatedRequest`: The broker had an old copy of a request that has since
        been changed.

        - `NotRetained`: A request, withdrawal or deletion applies, but the controller
        could not retain it. Or a registration was published or deleted without the
        retain flag, so a restart can undo that.

        - `RepeatedReport`: A hand-written report is identical to the previous one,
        so it is not a heartbeat.

        - `OtherEviction`: A report has the wrong `evictionUid`.'
      type: string
      enum:
      - UnknownTopic
      - OutputTopic
      - UnservedNode
      - UnknownField
      - InvalidValue
      - UnknownSignal
      - NoThreshold
      - MissingRequest
      - MissingUsage
      - MissingObservation
      - MissingResponder
      - MissingLayout
      - RetainedShorthand
      - UnknownRequest
      - WithdrawnRequest
      - OutdatedRequest
      - NotRetained
      - RepeatedReport
      - OtherEviction
    ImageGCFinished:
      title: ImageGCFinished
      description: The cleanup at the image file system's high threshold has ended.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        dryRun:
          description: Nothing was removed, and `steps` says what would have been.
          type: boolean
          default: false
        freedBytes:
          description: The gain in free space from all steps.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        enough:
          description: The cleanup has reached its target.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        errors:
          description: Why steps have failed. Empty if none has.
          anyOf:
          - type: array
            items:
              type: string
          - type: 'null'
          default: null
        steps:
          description: The result of each step, in the order in which they ran.
          type: array
          items:
            $ref: '#/components/schemas/StepOutcome'
          default: []
        usagePercent:
          description: How full the file system was before the cleanup.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        usagePercentAfter:
          description: How full it is after the cleanup.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: ImageGCFinished
          type: string
      required:
      - reason
      - message
      - signal
      - dryRun
      - freedBytes
      - enough
      - errors
      - steps
      - usagePercent
      - usagePercentAfter
    ImplicitProtection:
      title: ImplicitProtection
      description: 'What protects a workload although no operator has asked for that,
        so that nothing yields.


        - `AutoRemove`: The container was started with `--rm`.'
      type: string
      enum:
      - Image
      - AutoRemove
    Intent:
      title: Intent
      description: Whether a requester wants its target evicted or has withdrawn the
        request.
      type: string
      enum:
      - Eviction
      - Withdrawn
    InterruptionReason:
      title: InterruptionReason
      description: Why the controller interrupted a responder.
      type: string
      enum:
      - Hard
      - StartDeadline
      - HeartbeatDeadline
      - ResponderLost
    ItemKind:
      title: ItemKind
      description: 'What kind of data a consumer of disk space is.


        - `Layer`: A container''s writable layer.

        - `DeletedFiles`: Deleted files that a workload holds open.

        - `SmallItems`: The sum of the items that are not listed.

        - `Rest`: The used space that no other item explains.'
      type: string
      enum:
      - Layer
      - Logs
      - Volume
      - BindMount
      - DeletedFiles
      - Images
      - BuildCache
      - SmallItems
      - Rest
    ItemState:
      title: ItemState
      description: 'The state of an item''s workloads. Of several, the first in this
        order applies.


        - `Stopped`: evictd has stopped it.

        - `Unused`: A volume that no container uses.'
      type: string
      enum:
      - Running
      - Stopped
      - Exited
      - Unused
    KeepReason:
      title: KeepReason
      description: Why a reclaim does not remove an item.
      type: string
      enum:
      - InUse
      - InProgress
      - Deliberate
      - Unreadable
      - Disabled
      - KeepPattern
      - Newest
      - PartlyMatched
      - NotPulled
      - RecentlyUsed
      - RecentlyAdded
      - GracePeriod
      - Base
      - BelowSize
      - Rotated
      - NotInspected
    Kept:
      title: Kept
      description: The images, build cache records or logs that a reclaim step kept
        for one reason.
      type: object
      properties:
        reason:
          description: Why a reclaim does not remove an item.
          allOf:
          - $ref: '#/components/schemas/KeepReason'
        count:
          description: The number of items.
          type: integer
          default: 0
        listedBytes:
          description: Their size as the runtime reports it, which counts a shared
            layer once per image.
          type: integer
          default: 0
        message:
          description: What was kept and why, in words.
          type: string
          default: ''
        setting:
          description: The configuration key that would release them, or null if there
            is none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required:
      - reason
    LabelSelector:
      title: LabelSelector
      description: The `matchLabels` part of a Kubernetes label selector.
      type: object
      properties:
        matchLabels:
          description: A pod matches if it has all of these labels with these values.
          type: object
          additionalProperties:
            type: string
          default: {}
      required: []
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    Layout:
      title: Layout
      description: Which file systems are distinct, and where the container engine
        stores its data.
      type: object
      properties:
        dedicatedImageFs:
          description: '`imagefs` is not `nodefs`. Pods are then ranked by their writable
            layers for the former, and by their logs and volumes for the latter.'
          type: boolean
          default: false
        dedicatedContainerFs:
          description: '`imagefs` holds only images, and the writable layers are on
            `containerfs`.'
          type: boolean
          default: false
        error:
          description: Why the layout could not be determined, if so.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        dataDisks:
          description: The further file systems that containers write to, such as
            `disk:mnt:data` for `/mnt/data`. Each has the signals `available` and
            `inodesFree`.
          type: array
          items:
            type: string
          default: []
        layersOn:
          description: The name of the file system with the layers of images and containers,
            if it is known.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        logsOn:
          description: The name of the file system with the containers' logs, if it
            is known.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        imagefsMountPoint:
          description: The host's mount point of the engine's data root, if that is
            `imagefs` by default.
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required: []
    LeakSuspected:
      title: LeakSuspected
      description: A workload or host process keeps growing.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The workload, or the host process as `host/NAME-PID`.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        before:
          description: Its usage when the growth began.
          type: integer
          default: 0
        usage:
          description: Its usage now.
          type: integer
          default: 0
        seconds:
          description: How long it has been growing.
          type: number
          default: 0
        expectedTime:
          description: When it reaches `limit` at this rate, or else when `signal`
            meets its hard threshold.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        limit:
          description: Its own limit, if it reaches that first.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        remedy:
          description: What the operator can do, in words.
          type: string
          default: ''
        reason:
          description: Tells which event this is.
          const: LeakSuspected
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - before
      - usage
      - seconds
      - expectedTime
      - limit
    Limit:
      title: Limit
      description: 'Whose memory was exhausted when the kernel killed a process.


        - `workload`: The victim has reached its own limit.'
      type: string
      enum:
      - workload
      - host
      - unknown
    MemoryStatistics:
      title: MemoryStatistics
      description: Memory usage in bytes.
      type: object
      properties:
        time:
          description: When it was measured.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        availableBytes:
          description: What is left until its limit.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        usageBytes:
          description: Everything that is charged to it, including all file cache.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        workingSetBytes:
          description: The usage without inactive file pages, by which pods are ranked.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        rssBytes:
          description: Its anonymous memory, which helps to estimate what a stop would
            free.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        shmemBytes:
          description: Its shared memory and tmpfs files, which can outlast its processes.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        swapBytes:
          description: What it has in swap, which the other amounts exclude.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        estimated:
          description: True if the host has no memory cgroup controller, so usage
            is summed over processes.
          type: boolean
          default: false
        includesCache:
          description: True if the usage includes page cache, so stopping the workload
            may free less.
          type: boolean
          default: false
        stallPercent:
          description: The `full avg10` of the workload's own `memory.pressure`. Needs
            cgroup v2 with PSI.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        starvedPercent:
          description: The share of time in which it waits for I/O while it rereads
            pages that were taken from it. Unset while it does not, or if that cannot
            be measured.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        summedProcesses:
          description: How many processes an estimate covers. Pages that they share
            count once for each.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        hugePagesBytes:
          description: The huge pages in the usage and the working set. Unset if the
            cgroup is charged for none.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required: []
    MessageIgnored:
      title: MessageIgnored
      description: A message, or a part of it, had no effect.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        topic:
          description: Where the message was published.
          type: string
          default: ''
        cause:
          description: Why a message, or a part of it, had no effect.
          anyOf:
          - $ref: '#/components/schemas/IgnoreCause'
          - const: ''
          default: ''
        reason:
          description: Tells which event this is.
          const: MessageIgnored
          type: string
      required:
      - reason
      - message
      - topic
      - cause
    MessageKind:
      title: MessageKind
      description: 'Which of the evictor''s texts a reason''s message is.


        - `Pressure`: The kubelet''s message for the victim of a threshold.

        - `Follower`: The message for a workload that is evicted together with that
        victim.'
      type: string
      enum:
      - Pressure
      - Follower
    MessageRejected:
      title: MessageRejected
      description: A message is invalid, and has changed nothing.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        topic:
          description: Where the message was published.
          type: string
          default: ''
        field:
          description: That of the first problem.
          type: string
          default: ''
        problems:
          description: Up to 100 errors in the message.
          type: array
          items:
            $ref: '#/components/schemas/FieldProblem'
          default: []
        suppressed:
          description: The number of earlier rejections that were not reported.
          type: integer
          default: 0
        reason:
          description: Tells which event this is.
          const: MessageRejected
          type: string
      required:
      - reason
      - message
      - topic
      - field
      - problems
    Metadata:
      title: Metadata
      description: The subset of the Kubernetes ObjectMeta that evictd uses.
      type: object
      properties:
        name:
          description: The `{name}` in the topic. A request may omit it.
          type: string
          default: ''
        namespace:
          description: The `{namespace}` in the topic, which is also the target's.
            A request may omit it.
          type: string
          default: ''
        uid:
          description: Assigned by the controller. A report must quote that of its
            Eviction.
          type: string
          default: ''
        generation:
          description: Rises with each change of the spec.
          type: integer
          default: 0
        creationTimestamp:
          description: When the controller first saw or created the object.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        deletionTimestamp:
          description: Set while Kubernetes is deleting the object.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        labels:
          description: On an Eviction, each participant's name with `requester`, `responder`
            or `requester-responder`.
          type: object
          additionalProperties:
            type: string
          default: {}
        annotations:
          description: Free-form text by key, as in Kubernetes.
          type: object
          additionalProperties:
            type: string
          default: {}
        ownerReferences:
          description: On an Eviction, the requests that keep it from being deleted.
          type: array
          items:
            $ref: '#/components/schemas/OwnerReference'
          default: []
      required: []
      patternProperties:
        ? ^(\$schema|apiVersion|clusterName|deletionGracePeriodSeconds|finalizers|generateName|kind|managedFields|metadata|resourceVersion|selfLink)$
        : {}
      additionalProperties: false
    Mode:
      title: Mode
      description: Whether evictions are only reported, dry-run or executed. Decisions
        are the same in each.
      type: string
      enum:
      - observe
      - dry-run
      - act
    Moment:
      title: Moment
      description: An instant on the wall clock and the boot clock, so that durations
        survive clock jumps.
      type: object
      properties:
        time:
          description: The reading of the wall clock.
          type: string
          format: date-time
        bootId:
          description: Changes with each boot of the node. Null if unknown, which
            leaves only the wall clock.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        uptimeSeconds:
          description: The time since the node booted. It is comparable only within
            one `bootId`.
          anyOf:
          - type: number
          - type: 'null'
          default: null
      required:
      - time
    NodeCondition:
      title: NodeCondition
      description: Whether a node is short of one kind of resource.
      type: object
      properties:
        type:
          description: The kind of resource that a node condition is about. They are
            published in this order.
          allOf:
          - $ref: '#/components/schemas/ConditionType'
        status:
          description: It stays True for the transition period after the last threshold
            was met.
          allOf:
          - $ref: '#/components/schemas/ConditionStatus'
        reason:
          description: Why a node condition has its status. A change to True or False
            has an event of this name.
          allOf:
          - $ref: '#/components/schemas/NodeConditionReason'
        message:
          description: The met threshold, or why the status is Unknown, in words.
          type: string
        lastTransitionTime:
          description: When `status` last changed.
          type: string
          format: date-time
        lastObserved:
          description: When one of its thresholds was last met. The transition period
            counts from then.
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
    NodeConditionReason:
      title: NodeConditionReason
      description: 'Why a node condition has its status. A change to True or False
        has an event of this name.


        - `NoObservation`: The observation has none of the condition''s signals.

        - `InvalidReading`: A signal is not between 0 and a positive capacity.

        - `ObservationStale`: No sample has arrived for several intervals.'
      type: string
      enum:
      - NodeHasInsufficientMemory
      - NodeHasSufficientMemory
      - NodeHasDiskPressure
      - NodeHasNoDiskPressure
      - NodeHasInsufficientPID
      - NodeHasSufficientPID
      - NoObservation
      - InvalidReading
      - ObservationStale
    NodeHasDiskPressure:
      title: NodeHasDiskPressure
      description: A disk threshold is met, so DiskPressure has become True.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        condition:
          description: The kind of resource that a node condition is about. They are
            published in this order.
          anyOf:
          - $ref: '#/components/schemas/ConditionType'
          - const: ''
          default: ''
        thresholds:
          description: The thresholds that belong to this condition.
          type: array
          items:
            $ref: '#/components/schemas/ThresholdReading'
          default: []
        reason:
          description: Tells which event this is.
          const: NodeHasDiskPressure
          type: string
      required:
      - reason
      - message
      - condition
      - thresholds
    NodeHasInsufficientMemory:
      title: NodeHasInsufficientMemory
      description: A memory threshold is met, so MemoryPressure has become True.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        condition:
          description: The kind of resource that a node condition is about. They are
            published in this order.
          anyOf:
          - $ref: '#/components/schemas/ConditionType'
          - const: ''
          default: ''
        thresholds:
          description: The thresholds that belong to this condition.
          type: array
          items:
            $ref: '#/components/schemas/ThresholdReading'
          default: []
        reason:
          description: Tells which event this is.
          const: NodeHasInsufficientMemory
          type: string
      required:
      - reason
      - message
      - condition
      - thresholds
    NodeHasInsufficientPID:
      title: NodeHasInsufficientPID
      description: A PID threshold is met, so PIDPressure has become True.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        condition:
          description: The kind of resource that a node condition is about. They are
            published in this order.
          anyOf:
          - $ref: '#/components/schemas/ConditionType'
          - const: ''
          default: ''
        thresholds:
          description: The thresholds that belong to this condition.
          type: array
          items:
            $ref: '#/components/schemas/ThresholdReading'
          default: []
        reason:
          description: Tells which event this is.
          const: NodeHasInsufficientPID
          type: string
      required:
      - reason
      - message
      - condition
      - thresholds
    NodeHasNoDiskPressure:
      title: NodeHasNoDiskPressure
      description: No disk threshold is met, so DiskPressure has become False.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        condition:
          description: The kind of resource that a node condition is about. They are
            published in this order.
          anyOf:
          - $ref: '#/components/schemas/ConditionType'
          - const: ''
          default: ''
        thresholds:
          description: The thresholds that belong to this condition.
          type: array
          items:
            $ref: '#/components/schemas/ThresholdReading'
          default: []
        reason:
          description: Tells which event this is.
          const: NodeHasNoDiskPressure
          type: string
      required:
      - reason
      - message
      - condition
      - thresholds
    NodeHasSufficientMemory:
      title: NodeHasSufficientMemory
      description: No memory threshold is met, so MemoryPressure has become False.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        condition:
          description: The kind of resource that a node condition is about. They are
            published in this order.
          anyOf:
          - $ref: '#/components/schemas/ConditionType'
          - const: ''
          default: ''
        thresholds:
          description: The thresholds that belong to this condition.
          type: array
          items:
            $ref: '#/components/schemas/ThresholdReading'
          default: []
        reason:
          description: Tells which event this is.
          const: NodeHasSufficientMemory
          type: string
      required:
      - reason
      - message
      - condition
      - thresholds
    NodeHasSufficientPID:
      title: NodeHasSufficientPID
      description: No PID threshold is met, so PIDPressure has become False.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        condition:
          description: The kind of resource that a node condition is about. They are
            published in this order.
          anyOf:
          - $ref: '#/components/schemas/ConditionType'
          - const: ''
          default: ''
        thresholds:
          description: The thresholds that belong to this condition.
          type: array
          items:
            $ref: '#/components/schemas/ThresholdReading'
          default: []
        reason:
          description: Tells which event this is.
          const: NodeHasSufficientPID
          type: string
      required:
      - reason
      - message
      - condition
      - thresholds
    NothingLeftToEvict:
      title: NothingLeftToEvict
      description: A threshold is met, and no workload can be evicted for it.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        resource:
          description: A resource that can run low. It selects the victim ranking
            and is named in messages.
          anyOf:
          - $ref: '#/components/schemas/Resource'
          - const: ''
          default: ''
        available:
          description: The reading of the signal, in its unit.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        threshold:
          description: The absolute amount of `value`, in the signal's unit.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        value:
          description: The threshold as configured, such as `10%`.
          type: string
          default: ''
        hard:
          description: The threshold has no grace period.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        consumers:
          description: The largest workloads.
          type: array
          items:
            $ref: '#/components/schemas/RankedConsumer'
          default: []
        shortfall:
          description: What evictions must free to end one threshold breach, and how
            the victim is selected.
          anyOf:
          - $ref: '#/components/schemas/Shortfall'
          - type: 'null'
          default: null
        processes:
          description: With a `shortfall` of memory or PIDs, the largest host processes.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HostProcess'
          - type: 'null'
          default: null
        lost:
          description: What a disk has lost in `lostSeconds`, in bytes or inodes.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        lostSeconds:
          description: The time between the two scans that measured `lost`.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        lostUnattributed:
          description: The part of `lost` that no workload in `growing` took.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        growing:
          description: The workloads that fill the disk, fastest first.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/GrowingWorkload'
          - type: 'null'
          default: null
        used:
          description: The usage of a disk, in bytes or inodes.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        unattributed:
          description: The part of `used` that belongs to no workload.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        kept:
          description: What the cleanup has kept because of a setting.
          type: array
          items:
            $ref: '#/components/schemas/Kept'
          default: []
        writer:
          description: The workload that is confirmed to fill the disk.
          type: string
          default: ''
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        why:
          description: Why nothing is evicted, with any remedy. Empty in earlier releases.
          type: string
          default: ''
        held:
          description: The first few workloads that a hold covers.
          type: array
          items:
            type: string
          default: []
        reason:
          description: Tells which event this is.
          const: NothingLeftToEvict
          type: string
      required:
      - reason
      - message
      - signal
      - resource
      - available
      - threshold
      - value
      - hard
      - consumers
      - why
    OOMKillLoop:
      title: OOMKillLoop
      description: The kernel keeps killing processes of one workload.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The workload's latest instance that lost a process.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        processes:
          description: The number of processes killed in `seconds`.
          type: integer
          default: 0
        seconds:
          description: The length of the period that was counted.
          type: number
          default: 0
        limit:
          description: Whose memory was exhausted when the kernel killed a process.
          default: unknown
          allOf:
          - $ref: '#/components/schemas/Limit'
        remedy:
          description: What the operator can do, in words.
          type: string
          default: ''
        reason:
          description: Tells which event this is.
          const: OOMKillLoop
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - processes
      - seconds
      - limit
      - remedy
    OOMScoreRaised:
      title: OOMScoreRaised
      description: The kernel will kill the cause of memory pressure first.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The workload, or the host process as `host/NAME-PID`.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        processes:
          description: The number of processes whose score was raised.
          type: integer
          default: 0
        cause:
          description: Growth that explains pressure. Amounts are bytes or PIDs.
          anyOf:
          - $ref: '#/components/schemas/Cause'
          - type: 'null'
          default: null
        unit:
          description: The systemd service of a host process.
          type: string
          default: ''
        reason:
          description: Tells which event this is.
          const: OOMScoreRaised
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - processes
      - cause
    OOMScoreRestored:
      title: OOMScoreRestored
      description: A former cause of memory pressure has its own OOM score again.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The workload, or the host process as `host/NAME-PID`.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        processes:
          description: The number of processes whose score was reset.
          type: integer
          default: 0
        reason:
          description: Tells which event this is.
          const: OOMScoreRestored
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - processes
    ObjectReference:
      title: ObjectReference
      description: A reference from a request's status to its Eviction.
      type: object
      properties:
        namespace:
          description: That of the target, and the `{namespace}` in the Eviction's
            topic.
          type: string
        name:
          description: The `{name}` in the Eviction's topic, such as `pod-1-web`.
          type: string
        uid:
          description: The Eviction's `metadata.uid`, which tells it from a later
            one with the same name.
          type: string
      required:
      - namespace
      - name
      - uid
    Observation:
      title: Observation
      description: A sample of one node's signals and workloads.
      type: object
      properties:
        node:
          description: The same as in the topic.
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        time:
          description: When it was taken. Without `sequence`, it must be within 90
            minutes of evictd's clock.
          type: string
          format: date-time
        signals:
          description: The readings by the name of the signal, each with `available`
            and `capacity`.
          type: object
          additionalProperties:
            $ref: '#/components/schemas/SignalReading'
        sequence:
          description: Must increase with each observation. The default is `time`
            in milliseconds.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        bootId:
          description: Changes with each boot of the node, which restarts the grace
            periods.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        uptimeSeconds:
          description: The time since that boot, by which durations are measured if
            the clock jumps.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        intervalSeconds:
          description: The longest time until the next sample. After three intervals
            without one, but at least 15 s, the observation is stale.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        layout:
          description: 'Which file systems are separate, such as `{"dedicatedImageFs":
            true}`. The default is the node''s last layout, or else one file system.'
          anyOf:
          - $ref: '#/components/schemas/Layout'
          - type: 'null'
          default: null
        pods:
          description: All workloads, each with `namespace` and `name`. Omit the list
            to update only the signals.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/Pod'
          - type: 'null'
          default: null
        podsComplete:
          description: A workload that `pods` does not list is gone. If false, the
            list only updates the known ones.
          type: boolean
          default: true
        processes:
          description: The largest host processes. Reported only near memory or PID
            pressure.
          type: array
          items:
            $ref: '#/components/schemas/HostProcess'
          default: []
        trackedProcesses:
          description: The host processes that have grown most lately. If omitted,
            the last list still applies.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/TrackedProcess'
          - type: 'null'
          default: null
        oomKills:
          description: The last day's latest kernel kill of up to ten workloads, oldest
            first.
          type: array
          items:
            $ref: '#/components/schemas/OomKill'
          default: []
        countsOomKills:
          description: The kernel's kill counter is readable, so `oomKills` will list
            a new kill.
          type: boolean
          default: false
        workloadProcesses:
          description: The growing processes that `evictProcesses` covers. If omitted,
            the last list applies.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/WorkloadProcess'
          - type: 'null'
          default: null
        replacements:
          description: By the UID of each process that was just evicted, whether its
            `slot` is filled.
          type: object
          additionalProperties:
            type: boolean
          default: {}
        listedUptimeSeconds:
          description: If the pods come from a listing that was requested before this
            sample, the uptime at that request. A workload that has started since
            may be missing, even with `podsComplete`.
          anyOf:
          - type: number
          - type: 'null'
          default: null
      required:
      - node
      - time
      - signals
    ObservationStale:
      title: ObservationStale
      description: No sample has arrived for several intervals.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        sequence:
          description: That of the last observation.
          type: integer
          default: 0
        intervalSeconds:
          description: The sampling interval that the last observation announced.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: ObservationStale
          type: string
      required:
      - reason
      - message
      - sequence
      - intervalSeconds
    Obstacle:
      title: Obstacle
      description: 'Why evictd will not evict the growing workload itself.


        - `Needed`: Another workload depends on it.

        - `NoThreshold`: It fills a data disk that has no threshold.'
      type: string
      enum:
      - Held
      - Protected
      - NotOptedIn
      - HostProcess
      - Needed
      - Failed
      - Unattributed
      - NoThreshold
    Offender:
      title: Offender
      description: The service that caused an incident. Amounts are bytes or PIDs,
        and omitted if unknown.
      type: object
      properties:
        workload:
          description: Its `namespace/name`. Empty if a disk is filling, and no workload
            explains that.
          type: string
          maxLength: 1000
        excess:
          description: What an offender uses too much of.
          allOf:
          - $ref: '#/components/schemas/Excess'
        normal:
          description: The highest usage that it has held steadily.
          anyOf:
          - type: integer
            minimum: 0
            maximum: 9223372036854775807
          - type: 'null'
          default: null
        peak:
          description: The usage that it reached in the incident.
          anyOf:
          - type: integer
            minimum: 0
            maximum: 9223372036854775807
          - type: 'null'
          default: null
        atLimit:
          description: '`peak` is its own limit, so the host was not short.'
          type: boolean
          default: false
        runtime:
          description: As in its pod. It decides how a limit is set.
          type: string
          maxLength: 1000
          default: ''
        restartable:
          description: It has no `restartAbove`, and that setting would work for it.
          type: boolean
          default: false
        program:
          description: The process of the workload that grew, if any.
          type: string
          maxLength: 1000
          default: ''
        image:
          description: Set for a job whose name changes with each run.
          type: string
          maxLength: 1000
          default: ''
        ceiling:
          description: The most that it can use without putting the host under pressure.
          anyOf:
          - type: integer
            minimum: 0
            maximum: 9223372036854775807
          - type: 'null'
          default: null
        isPool:
          description: The number of processes of `program` has grown, not their size.
          type: boolean
          default: false
        disk:
          description: The mount point of the data disk that it fills.
          type: string
          maxLength: 1000
          default: ''
      required:
      - workload
      - excess
    OomKill:
      title: OomKill
      description: The kernel has killed processes of one workload or host process.
      type: object
      properties:
        pod:
          description: The victim, or null if it is unknown.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
        time:
          description: Roughly when it happened.
          type: string
          format: date-time
        message:
          description: What happened, in words.
          type: string
          default: ''
        killed:
          description: The number of processes.
          type: integer
          default: 1
        likely:
          description: '`pod` is inferred, not counted.'
          type: boolean
          default: false
        ended:
          description: The victim has ended. Otherwise it survived the loss of these
            processes.
          type: boolean
          default: false
        limit:
          description: Whose memory was exhausted when the kernel killed a process.
          default: unknown
          allOf:
          - $ref: '#/components/schemas/Limit'
        limitBytes:
          description: The victim's own memory limit, if that was the one reached.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        times:
          description: How often this has happened to that name, without a day's pause.
          type: integer
          default: 1
        listed:
          description: The victim is a service that is opted in or protected.
          type: boolean
          default: false
        runtime:
          description: As in its pod. Empty unless it is `listed`.
          type: string
          default: ''
        runtimeId:
          description: As in its pod. Empty unless it is `listed`.
          type: string
          default: ''
        runtimeName:
          description: As in its pod. Empty unless it is `listed`.
          type: string
          default: ''
      required:
      - pod
      - time
    OperatorCommand:
      title: OperatorCommand
      description: 'An operator command: pause evictions (`Hold`), or restore or forget
        a stopped workload.'
      type: object
      properties:
        verb:
          description: The operation that an operator command requests.
          allOf:
          - $ref: '#/components/schemas/CommandVerb'
        target:
          description: The workload's `namespace/name`. A `Hold` or `Restore` without
            it covers every workload.
          anyOf:
          - type: string
            pattern: ^[^/\s]+/[^/\s]+$
          - type: 'null'
          default: null
        until:
          description: When a hold ends. Without it, the hold lasts until it is cleared.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        includeHard:
          description: The hold also pauses hard evictions.
          type: boolean
          default: false
        force:
          description: The restore proceeds even while a hard threshold is met.
          type: boolean
          default: false
      required:
      - verb
      if:
        properties:
          verb:
            const: Forget
        required:
        - verb
      then:
        properties:
          target:
            type: string
        required:
        - target
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    OperatorCommandStatus:
      title: OperatorCommandStatus
      description: The status of one operator command.
      type: object
      properties:
        wish:
          description: The end of the command's topic, `{domain}/{key}/{name}`.
          type: string
        verb:
          description: The operation that an operator command requests.
          allOf:
          - $ref: '#/components/schemas/CommandVerb'
        state:
          description: The progress of an operator command.
          allOf:
          - $ref: '#/components/schemas/CommandState'
        message:
          description: What the command has done or waits for, in words.
          type: string
          default: ''
        target:
          description: The workload that the command names, or null for all.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        until:
          description: When a hold ends, or null if it lasts until it is cleared.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        warning:
          description: Set while a hold covers no workload.
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required:
      - wish
      - verb
      - state
    Order:
      title: Order
      description: An instruction from the evictor to the responder worker.
      type: object
      properties:
        uid:
          description: Differs for each new order. Its status quotes it.
          type: string
        kind:
          description: What an order asks the responder to do.
          allOf:
          - $ref: '#/components/schemas/OrderKind'
        signal:
          description: The signal to reclaim for, or the one for which the target
            was stopped.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        steps:
          description: 'What a reclaim removes, in order: the kubelet''s `containers`
            and `images`, or the steps of the `reclaim` setting, such as `buildCache`.'
          type: array
          items:
            type: string
          default: []
        untilAvailable:
          description: A reclaim stops once `signal` has this amount. If it is null,
            all steps run.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        target:
          description: The stopped instance to restore or forget. Null for a reclaim.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        dryRun:
          description: A reclaim only reports what it would remove.
          type: boolean
          default: false
        deadlineSeconds:
          description: The time that the work may take.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        automatic:
          description: No operator asked for this restore, so it is carried out only
            if it is still wanted.
          type: boolean
          default: false
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
      required:
      - uid
      - kind
    OrderKind:
      title: OrderKind
      description: 'What an order asks the responder to do.


        - `Forget`: Delete a workload''s `Stopped` record so that it is never restored.'
      type: string
      enum:
      - Reclaim
      - Restore
      - Forget
    OrderState:
      title: OrderState
      description: The responder's progress on an order. All states but `Running`
        are final.
      type: string
      enum:
      - Running
      - Finished
      - Failed
      - Refused
    OrderStatus:
      title: OrderStatus
      description: The progress of a disk cleanup, workload restore or other task
        that the evictor requested.
      type: object
      properties:
        orderUid:
          description: The `uid` of the order that it answers.
          type: string
        state:
          description: The responder's progress on an order. All states but `Running`
            are final.
          allOf:
          - $ref: '#/components/schemas/OrderState'
        steps:
          description: The result of each step of a reclaim.
          type: array
          items:
            $ref: '#/components/schemas/StepOutcome'
          default: []
        finished:
          description: When the work ended. Only statistics that were sampled later
            reflect its result.
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
        message:
          description: The result, or the reason of a failure or refusal, in words.
          type: string
          default: ''
        unstartable:
          description: The restore was refused, and retrying cannot help, as for a
            plain cgroup.
          type: boolean
          default: false
        deferred:
          description: The restore was refused for the `wait` in its `Stopped` record.
          type: boolean
          default: false
        addressChanges:
          description: The IP addresses that differ after a restore.
          type: array
          items:
            $ref: '#/components/schemas/AddressChange'
          default: []
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
      required:
      - orderUid
      - state
    Outage:
      title: Outage
      description: A workload that should run, but is down.
      type: object
      properties:
        pod:
          description: The instance that had ended by `time`.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        cause:
          description: Why evictd expects a workload to run.
          allOf:
          - $ref: '#/components/schemas/OutageCause'
        failure:
          description: How a workload is down.
          allOf:
          - $ref: '#/components/schemas/OutageFailure'
        time:
          description: When the cause happened.
          type: string
          format: date-time
        since:
          description: When it was found down.
          type: string
          format: date-time
        recovering:
          description: It runs again, but has not been ready for long enough.
          type: boolean
          default: false
        runtime:
          description: As in its pod, or empty if unknown.
          type: string
          default: ''
        runtimeName:
          description: As in its pod, or empty if unknown.
          type: string
          default: ''
        likely:
          description: The kernel's kill is inferred, not counted.
          type: boolean
          default: false
        projectStopped:
          description: The rest of a removed workload's project was stopped, as by
            `compose down`.
          type: boolean
          default: false
      required:
      - pod
      - cause
      - failure
      - time
      - since
    OutageCause:
      title: OutageCause
      description: 'Why evictd expects a workload to run.


        - `Start`: evictd started the workload.

        - `OomKill`: The kernel killed it.

        - `Stop`: evictd stopped it, and meant to restore it. The failure is then
        `Removed`.'
      type: string
      enum:
      - Start
      - OomKill
      - Stop
    OutageFailure:
      title: OutageFailure
      description: How a workload is down.
      type: string
      enum:
      - Crashing
      - Exited
      - Unhealthy
      - Removed
    Outcome:
      title: Outcome
      description: 'What happens when the growth reaches its boundary.


        - `Kill`: The kernel kills it.

        - `Truncate`: Its log is truncated.'
      type: string
      enum:
      - Stop
      - Restart
      - Webhook
      - Kill
      - Truncate
      - EndProcess
      - None
    Outlook:
      title: Outlook
      description: 'Whether and how an evicted workload runs again.


        - `auto`: evictd starts it as soon as it can.

        - `backOff`: evictd starts it after a wait, which the event''s `backOff` explains.

        - `manual`: The workload stays stopped until an operator acts.

        - `external`: Its next instance is up to an orchestrator, or to whatever ended
        it before evictd could.'
      type: string
      enum:
      - auto
      - backOff
      - manual
      - external
    OwnerReference:
      title: OwnerReference
      description: A reference from an Eviction to an EvictionRequest for the same
        target.
      type: object
      properties:
        apiVersion:
          description: That of the request, `lifecycle.k8s.io/v1alpha1`.
          type: string
          default: ''
        kind:
          description: The type of the owner, which is `EvictionRequest`.
          type: string
          default: ''
        name:
          description: The last level of the request's topic.
          type: string
          default: ''
        uid:
          description: The `uid` in the request's status.
          type: string
          default: ''
      required: []
      patternProperties:
        ^(\$schema|blockOwnerDeletion|controller|metadata)$: {}
      additionalProperties: false
    PastEvictions:
      title: PastEvictions
      description: Recent eviction times of one workload name, published so that they
        survive a restart.
      type: object
      properties:
        pod:
          description: The instance that was evicted last.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        times:
          description: The latest 20, oldest first.
          type: array
          items:
            type: string
            format: date-time
        owner:
          description: If set, `times` covers all pods of this Kubernetes controller.
          type: string
          default: ''
      required:
      - pod
      - times
    PendingRestore:
      title: PendingRestore
      description: A workload that evictd stopped and has not restored yet.
      type: object
      properties:
        pod:
          description: The instance that was stopped.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        why:
          description: What blocks the restore, in words. Empty if the workload is
            next.
          type: string
          default: ''
        nextTryTime:
          description: The earliest restore attempt, if only time has to pass.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        falls:
          description: The number of recent stops of workloads with this name.
          type: integer
          default: 1
        code:
          description: What a restore waits for.
          anyOf:
          - $ref: '#/components/schemas/BlockerKind'
          - const: ''
          default: ''
        obstacle:
          description: '`why` without the time that is left.'
          type: string
          default: ''
        shortage:
          description: Why the node has no room for it, even if another obstacle comes
            first. Empty if there is room.
          type: string
          default: ''
      required:
      - pod
    Pod:
      title: Pod
      description: 'One workload: a container, a cgroup, a systemd unit or a Kubernetes
        pod.'
      type: object
      properties:
        namespace:
          description: The workload's group, such as its Compose project.
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        name:
          description: Unique within the namespace, and the same after a restart.
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        uid:
          description: Identifies the instance. A generated one lasts until the pod
            is gone or the evaluator restarts.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        runtime:
          description: What runs it, such as `docker` or `kubernetes`. Empty for a
            simulated workload.
          type: string
          default: ''
        runtimeId:
          description: How its runtime identifies it, such as the container's ID.
          type: string
          default: ''
        priority:
          description: A lower one is evicted earlier. The default is 0.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        critical:
          description: Exempts it from every eviction, as the kubelet does its critical
            pods.
          type: boolean
          default: false
        protected:
          description: Exempts it from every eviction, except for its own `restartAbove`.
          type: boolean
          default: false
        labelled:
          description: 'True if a valid evictd label or a `workloads` entry opts it
            in to `candidates: labelled`.'
          type: boolean
          default: false
        phase:
          description: Where a workload is in its life, as in Kubernetes. `Succeeded`
            and `Failed` are final.
          default: Running
          allOf:
          - $ref: '#/components/schemas/PodPhase'
        ready:
          description: It serves, and so counts as available in a disruption budget.
          type: boolean
          default: true
        startTime:
          description: When this instance started.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        deletionTime:
          description: Set while a Kubernetes pod is terminating.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        terminationGracePeriodSeconds:
          description: The time between SIGTERM and SIGKILL that the workload asks
            for.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        hasDefaultGracePeriod:
          description: True if its grace period is only assumed, because its engine
            has a default that it does not report.
          type: boolean
          default: false
        qosClass:
          description: '`Guaranteed`, `Burstable` or `BestEffort`. If omitted, its
            requests and limits decide.'
          anyOf:
          - type: string
          - type: 'null'
          default: null
        labels:
          description: Values of a container's labels that evictd does not read are
            hashed, as `hmac:KEY:DIGEST`.
          type: object
          additionalProperties:
            type: string
          default: {}
        annotations:
          description: Those of a Kubernetes pod. They mark a static pod, which is
            critical.
          type: object
          additionalProperties:
            type: string
          default: {}
        group:
          description: Workloads with the same one are stopped and restored together.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        dependsOn:
          description: The workloads that it needs, which stop after it and start
            before it.
          type: array
          items:
            type: string
          default: []
        restore:
          description: Whether evictd restores a stopped workload automatically.
          default: auto
          allOf:
          - $ref: '#/components/schemas/RestorePolicy'
        action:
          description: How the built-in responder evicts a workload.
          default: stop
          allOf:
          - $ref: '#/components/schemas/EvictionAction'
        managedBy:
          description: What else manages it, such as systemd or an orchestrator, if
            anything.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        schedulingGroup:
          description: Its Kubernetes pod group. No request can evict a member on
            its own.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        requests:
          description: What it has reserved, in bytes or cores by resource name. An
            entry replaces the sum of its containers.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        limits:
          description: The most that it may use, in bytes or cores by resource name.
            An entry replaces the sum of its containers.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        podResources:
          description: Kubernetes pod-level resources. If set, they replace the containers'
            requests.
          anyOf:
          - $ref: '#/components/schemas/PodResources'
          - type: 'null'
          default: null
        overhead:
          description: What its runtime uses, in bytes or cores, which is added to
            its containers' requests.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        evictionResponders:
          description: The responders to run before the stop, each with `name` and
            `priority`.
          type: array
          items:
            $ref: '#/components/schemas/DeclaredResponder'
          default: []
        containers:
          description: The containers that run for its whole life. Their requests
            add up.
          type: array
          items:
            $ref: '#/components/schemas/Container'
          default: []
        initContainers:
          description: The containers that start before the others, including sidecars.
          type: array
          items:
            $ref: '#/components/schemas/Container'
          default: []
        ephemeralContainers:
          description: The containers that were added for debugging.
          type: array
          items:
            $ref: '#/components/schemas/Container'
          default: []
        volumes:
          description: Its volumes, whose kinds decide which ones count as local storage.
          type: array
          items:
            $ref: '#/components/schemas/Volume'
          default: []
        tolerations:
          description: The taints despite which the node admits it.
          type: array
          items:
            $ref: '#/components/schemas/Toleration'
          default: []
        stats:
          description: Its usage, as a pod entry of the kubelet's Summary API. Omitted
            if it is unknown.
          anyOf:
          - $ref: '#/components/schemas/PodStatistics'
          - type: 'null'
          default: null
        protectedReason:
          description: Why the runtime protects the workload although its owner did
            not ask for protection.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        diskUsageError:
          description: Why part or all of the workload's disk usage is unknown.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        runtimeName:
          description: The container's name in its engine, such as `shop-web-1`. Empty
            if unknown.
          type: string
          default: ''
        image:
          description: The image that a Docker or Podman container was created with,
            such as `redis:7`.
          type: string
          default: ''
        inferredDependencies:
          description: The entries of `dependsOn` that come only from Compose. This
            workload keeps running if one of them is evicted.
          type: array
          items:
            type: string
          default: []
        attachedTo:
          description: The entries of `dependsOn` whose network, PID or IPC namespace
            this workload uses. No setting removes them.
          type: array
          items:
            type: string
          default: []
        owner:
          description: The controller that replaces a Kubernetes pod, such as `ReplicaSet/web-5d9c`,
            if any.
          type: string
          default: ''
        restartAbove:
          description: The memory usage above which it is restarted, such as `500Mi`
            or `80%` of its limit.
          type: string
          default: ''
        kind:
          description: '`Build` or `SwarmTask` for these two kinds of workload, which
            evictd never starts again.'
          type: string
          default: ''
        aliases:
          description: Further `namespace/name`s that the configuration's patterns
            match.
          type: array
          items:
            type: string
          default: []
        lacksRestartPolicy:
          description: True if its runtime is known not to start it again after a
            crash.
          type: boolean
          default: false
        service:
          description: The name, within its namespace, of the service that it is a
            replica of. A Kubernetes pod has an `owner` instead.
          type: string
          default: ''
        replicaName:
          description: 'For the only replica of a Compose service, its name while
            there are several: `web-1`, or the name of its container under Coolify
            or Kamal.'
          type: string
          default: ''
        labelProblems:
          description: A message for each evictd label or annotation that is invalid,
            unknown or misplaced.
          type: array
          items:
            type: string
          default: []
        addresses:
          description: 'The IP address that the engine chose on each network, by network
            name: IPv4 if there is one. Static addresses are omitted.'
          type: object
          additionalProperties:
            type: string
          default: {}
        hasLogRotation:
          description: True if the engine rotates the container's log, which evictd
            then never truncates.
          type: boolean
          default: false
        evictProcesses:
          description: Its own `evictProcesses`; null leaves it to the node's setting.
            An explicit `action` or `restore` makes the default False.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        hasHealthCheck:
          description: True if `ready` reflects a container's health check.
          type: boolean
          default: false
        nativeResponders:
          description: The names in a Kubernetes pod's `spec.evictionResponders`.
            Unless such a responder is registered on the bus, a native EvictionRequest
            reaches it instead of evictd's own chain.
          type: array
          items:
            type: string
          default: []
        staticNetworks:
          description: The networks on which it has a static address, and which `addresses`
            therefore omits.
          type: array
          items:
            type: string
          default: []
        followsCrash:
          description: True if its restart policy is known to have started this instance,
            because the previous one had ended by itself. False after an operator's
            restart or a deployment.
          type: boolean
          default: false
        unhealthy:
          description: True if its health check has failed for good, as opposed to
            not having passed yet.
          type: boolean
          default: false
        restarting:
          description: True if it has exited, and waits for its restart policy to
            start it again.
          type: boolean
          default: false
        isForegroundRun:
          description: True for a one-off `docker run`, whose `restore` is `manual`.
          type: boolean
          default: false
        similarNames:
          description: For a Kamal release, the other services whose names begin like
            those of its versions.
          type: array
          items:
            type: string
          default: []
        restartsAsCause:
          description: 'True for `protect: unless-cause`. Such a workload is also
            `protected`, and is restarted only if its `action` is `restart` and `stoppedUpstreams`
            is empty.'
          type: boolean
          default: false
        stoppedUpstreams:
          description: For a proxy with `restartsAsCause` that resolves names when
            it starts, some of the stopped services without which that start may fail.
          type: array
          items:
            type: string
          default: []
        publishesPort:
          description: True if the container publishes a port on the host.
          type: boolean
          default: false
        publishesDnsPort:
          description: True if one of its published ports is 53.
          type: boolean
          default: false
        hasOwnEntry:
          description: True if an entry under `workloads` names it without a wildcard.
          type: boolean
          default: false
        role:
          description: A container's likely role. If it is empty, evictd guesses from
            `image` and the name.
          anyOf:
          - $ref: '#/components/schemas/Role'
          - const: ''
          default: ''
        roleEvidence:
          description: What shows a container's role, unless that is `Application`.
          anyOf:
          - $ref: '#/components/schemas/Evidence'
          - const: ''
          default: ''
        product:
          description: The server that this evidence points to, such as `postgres`;
            empty if it is unknown.
          type: string
          default: ''
        resolvesNames:
          description: True for a proxy whose entry says that it looks up its upstreams'
            names while it runs.
          type: boolean
          default: false
        implicitProtection:
          description: What protects a workload although no operator has asked for
            that, so that nothing yields.
          anyOf:
          - $ref: '#/components/schemas/ImplicitProtection'
          - const: ''
          default: ''
        ignoredOptIns:
          description: The labels that would opt this unlisted container in, if they
            did not come from its image.
          type: array
          items:
            type: string
          default: []
      required:
      - namespace
      - name
      - uid
    PodPhase:
      title: PodPhase
      description: Where a workload is in its life, as in Kubernetes. `Succeeded`
        and `Failed` are final.
      type: string
      enum:
      - Pending
      - Running
      - Failed
      - Succeeded
      - Unknown
    PodReference:
      title: PodReference
      description: Identifies one workload instance.
      type: object
      properties:
        namespace:
          description: The workload's group, such as its Compose project.
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        name:
          description: Unique within the namespace, and the same after a restart.
            History is tracked by it.
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        uid:
          description: A UUID that differs for each run of the workload, and that
            every action checks. It is `unattributed` for `host/unattributed`, which
            stands for growth that no workload explains.
          type: string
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
          description: What the whole pod has reserved, in bytes or cores by resource
            name.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        limits:
          description: The most that the whole pod may use, in bytes or cores by resource
            name.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
      required: []
    PodStatistics:
      title: PodStatistics
      description: 'A pod''s resource usage: an entry of `pods` in the kubelet Summary
        API, without `podRef`.'
      type: object
      properties:
        memory:
          description: The total of its containers, which ranks it under memory pressure.
          anyOf:
          - $ref: '#/components/schemas/MemoryStatistics'
          - type: 'null'
          default: null
        process_stats:
          description: Its PIDs, which rank it under PID pressure.
          anyOf:
          - $ref: '#/components/schemas/ProcessStatistics'
          - type: 'null'
          default: null
        containers:
          description: Each container's usage. Layers and logs count under disk pressure.
          type: array
          items:
            $ref: '#/components/schemas/ContainerStatistics'
          default: []
        volume:
          description: Each volume's usage. Local ones count under disk pressure.
          type: array
          items:
            $ref: '#/components/schemas/VolumeStatistics'
          default: []
        ephemeral-storage:
          description: The total of its layers, logs and local volumes, to which its
            storage limit applies.
          anyOf:
          - $ref: '#/components/schemas/FileSystemStatistics'
          - type: 'null'
          default: null
        writtenBytes:
          description: A counter of the pod's own writes to any file, as estimated
            at its last disk usage scan.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        swapLimitBytes:
          description: The most swap that the pod can hold, given its cgroup's settings
            and the host's free swap. Measured for a pod with `restartAbove` and a
            memory limit. If unset, it can swap no further.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        polls:
          description: For a pod with `restartAbove`, the uptime and its usage in
            bytes at up to three polls since the previous observation. They show when
            a sudden growth began.
          type: array
          items:
            type: array
            minItems: 2
            maxItems: 2
            prefixItems:
            - type: number
            - type: integer
          default: []
      required: []
    PodTarget:
      title: PodTarget
      description: The pod to evict. It is in the same namespace as the request or
        Eviction.
      type: object
      properties:
        name:
          description: The workload's `name` in the node's observation.
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        uid:
          description: The workload's `uid` in the node's observation. No other instance
            is evicted.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
      required:
      - name
      - uid
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    PresenceStatus:
      title: PresenceStatus
      description: 'The connection status of a worker or responder.


        - `disconnected`: It has shut down.

        - `lost`: Its connection has broken, and the broker has published its last
        will.'
      type: string
      enum:
      - init
      - ready
      - disconnected
      - lost
    Pressure:
      title: Pressure
      description: The latest evaluation of a node's eviction thresholds and pressure
        conditions.
      type: object
      properties:
        node:
          description: The same as in the topic.
          type: string
        time:
          description: When it was evaluated.
          type: string
          format: date-time
        sequence:
          description: That of the evaluated observation, which can arrive after this
            message.
          type: integer
        conditions:
          description: The conditions for memory, disk and PIDs. All three are always
            listed.
          type: array
          items:
            $ref: '#/components/schemas/NodeCondition'
        thresholds:
          description: Every threshold of the node, whether or not it is met.
          type: array
          items:
            $ref: '#/components/schemas/ThresholdStatus'
        nextObservationSeconds:
          description: The longest delay before the collector's next sample, or null
            if any will do.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        observed:
          description: When the evaluated observation was taken. Timers resume from
            it after a restart.
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
        intervalSeconds:
          description: That of the evaluated observation, or null if it has none.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
      required:
      - node
      - time
      - sequence
      - conditions
      - thresholds
    ProcessEvicted:
      title: ProcessEvicted
      description: One process has been ended. The event's subject is its workload,
        which keeps running.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        target:
          description: The request's target, `namespace/WORKLOAD.PROGRAM-PID`.
          type: string
          default: ''
        service:
          description: The service of the workload that it ran in.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        program:
          description: The name of the process, without arguments.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        growth:
          description: How much the cause has grown, in the unit of the signal, such
            as bytes or PIDs.
          anyOf:
          - $ref: '#/components/schemas/CauseGrowth'
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: ProcessEvicted
          type: string
      required:
      - reason
      - message
      - signal
      - node
      - eviction
      - target
      - service
      - program
    ProcessEviction:
      title: ProcessEviction
      description: An attempt to relieve pressure by ending one process of a workload.
      type: object
      properties:
        pod:
          description: The workload, which keeps running.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        service:
          description: Its service, which gets no further attempt for a while after
            a failure.
          type: string
        process:
          description: A replaceable process that has grown more than the others in
            its workload.
          allOf:
          - $ref: '#/components/schemas/WorkloadProcess'
        cause:
          description: Growth that explains pressure. Amounts are bytes or PIDs.
          allOf:
          - $ref: '#/components/schemas/Cause'
        threshold:
          description: The threshold that the attempt should relieve.
          allOf:
          - $ref: '#/components/schemas/ThresholdStatus'
        requested:
          description: The sample before the request.
          allOf:
          - $ref: '#/components/schemas/Moment'
        timeoutSeconds:
          description: The process must exit within this time.
          type: number
        freeFloor:
          description: The process must exit before free memory and swap fall below
            this many bytes.
          type: integer
        fallbackGraceSeconds:
          description: How long the workload would have had to exit without the attempt.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        ended:
          description: The sample after the process's exit, or null while it runs.
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
        outcome:
          description: How an attempt to end one process stands. One that has succeeded
            is no longer listed.
          default: Pending
          allOf:
          - $ref: '#/components/schemas/ProcessOutcome'
      required:
      - pod
      - service
      - process
      - cause
      - threshold
      - requested
      - timeoutSeconds
      - freeFloor
    ProcessEvictionFailed:
      title: ProcessEvictionFailed
      description: Ending one process of a workload has failed. It is not notified
        if an eviction follows.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The workload that the process ran in.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        program:
          description: The name of the process, without arguments.
          type: string
          default: ''
        outcome:
          description: How an attempt to end one process stands. One that has succeeded
            is no longer listed.
          anyOf:
          - $ref: '#/components/schemas/ProcessOutcome'
          - const: ''
          default: ''
        needsOperator:
          description: The process was not replaced, and evictd may not restart the
            workload.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: ProcessEvictionFailed
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - program
      - outcome
      - needsOperator
    ProcessOutcome:
      title: ProcessOutcome
      description: How an attempt to end one process stands. One that has succeeded
        is no longer listed.
      type: string
      enum:
      - Pending
      - Refused
      - StillRunning
      - StillGrowing
      - NotReplaced
      - WorkloadExited
    ProcessRole:
      title: ProcessRole
      description: 'What a process is to its server.


        - `Helper`: A process that a worker has started.

        - `Backend`: The process that serves one PostgreSQL client.'
      type: string
      enum:
      - Worker
      - Helper
      - Backend
    ProcessSlot:
      title: ProcessSlot
      description: A long-lived process. A later child of its parent with the same
        `executable` replaces it.
      type: object
      properties:
        pid:
          description: Its ID on the host.
          type: integer
        parentPid:
          description: The ID on the host of the process that would replace it.
          type: integer
        executable:
          description: Identifies the program that it runs.
          type: string
        name:
          description: Its program, as the kernel abbreviates it.
          type: string
          default: ''
        intactPoolSize:
          description: It needs no successor while its parent has this many children
            with its `name`, unless this is 0.
          type: integer
          default: 0
      required:
      - pid
      - parentPid
      - executable
    ProcessStatistics:
      title: ProcessStatistics
      description: A pod's process count. The fields are in snake case, as in the
        kubelet Summary API.
      type: object
      properties:
        process_count:
          description: The number of its PIDs, which includes threads.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        reached_limit:
          description: The pod's own PID limit, while that keeps it from starting
            processes.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required: []
    ProtectionDegraded:
      title: ProtectionDegraded
      description: The collector has found a problem, or the responder cannot set
        a workload's OOM score.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The workload whose OOM score cannot be set.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        permanent:
          description: Whether the collector's problem is a limitation of the host,
            which is notified only once.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: ProtectionDegraded
          type: string
      required:
      - reason
      - message
    ProxyReloadFailed:
      title: ProxyReloadFailed
      description: A proxy's `reloadCommand` has failed. The open problem of this
        name is what is notified.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        pod:
          description: The proxy's instance.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        problem:
          description: How the command has failed, in words.
          type: string
          default: ''
        repeated:
          description: It has failed before, and will be tried again.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: ProxyReloadFailed
          type: string
      required:
      - reason
      - message
      - pod
      - problem
      - repeated
    ProxyReloaded:
      title: ProxyReloaded
      description: A proxy's `reloadCommand` has succeeded.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        pod:
          description: The proxy's instance.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        recovered:
          description: An earlier run had failed.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: ProxyReloaded
          type: string
      required:
      - reason
      - message
      - pod
      - recovered
    RankedConsumer:
      title: RankedConsumer
      description: One of the largest workloads in the ranking.
      type: object
      properties:
        pod:
          description: Its `namespace/name`.
          type: string
        usage:
          description: What it uses, in the signal's unit. Null if that is not measured.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
        verdict:
          description: Whether a workload can be evicted.
          allOf:
          - $ref: '#/components/schemas/Verdict'
      required:
      - pod
      - usage
      - verdict
    RankedPod:
      title: RankedPod
      description: One workload in the eviction ranking. Amounts are in the signal's
        unit.
      type: object
      properties:
        pod:
          description: The running instance that was ranked.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        verdict:
          description: Whether a workload can be evicted.
          allOf:
          - $ref: '#/components/schemas/Verdict'
        why:
          description: The verdict and the place in the ranking, in words.
          type: string
        exceedsRequest:
          description: Whether `usage` is above `request`, which ranks it earlier.
            Null if that does not apply.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        priority:
          description: A lower one is evicted earlier.
          type: integer
          default: 0
        usage:
          description: What it uses of the resource under pressure, or null if that
            is not measured.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        request:
          description: What it has requested of that resource, or null if that does
            not apply.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        overRequest:
          description: '`usage` minus `request`, which decides between equal priorities.'
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        expectedRelief:
          description: The memory or PIDs that evicting it would free, including its
            group.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        unhelpful:
          description: Why this candidate is skipped, or null if it is not.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        code:
          description: Distinguishes the reasons for a verdict that are not the pod's
            own protection.
          anyOf:
          - $ref: '#/components/schemas/VerdictCode'
          - const: ''
          default: ''
        obstacle:
          description: The clause of `why` that explains a verdict other than `Candidate`.
          type: string
          default: ''
      required:
      - pod
      - verdict
      - why
    Reason:
      title: Reason
      description: 'Why an eviction was requested: the signal, a message and kubelet-style
        annotations.'
      type: object
      properties:
        signal:
          description: The signal under pressure, such as `memory.available`. Null
            for a request without pressure.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        message:
          description: A text for people, which events show.
          type: string
          default: ''
        annotations:
          description: Further facts by key, such as the kubelet's `offendingContainers`.
          type: object
          additionalProperties:
            type: string
          default: {}
        messageKind:
          description: Set if the evictor wrote `message`, which annotations may replace.
          anyOf:
          - $ref: '#/components/schemas/MessageKind'
          - const: ''
          default: ''
      required: []
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    ReclaimFinished:
      title: ReclaimFinished
      description: The cleanup under disk pressure has ended. A dry run has only `signal`
        and `steps`.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        dryRun:
          description: Nothing was removed, and `steps` says what would have been.
          type: boolean
          default: false
        freedBytes:
          description: The gain in free space from all steps.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        enough:
          description: The cleanup has reached its target.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        errors:
          description: Why steps have failed. Empty if none has.
          anyOf:
          - type: array
            items:
              type: string
          - type: 'null'
          default: null
        steps:
          description: The result of each step, in the order in which they ran.
          type: array
          items:
            $ref: '#/components/schemas/StepOutcome'
          default: []
        freedInodes:
          description: The gain in free inodes from all steps.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: ReclaimFinished
          type: string
      required:
      - reason
      - message
    ReclaimOutcome:
      title: ReclaimOutcome
      description: What the latest disk cleanup freed for a signal.
      type: object
      properties:
        signal:
          description: The signal under pressure, such as `nodefs.available`.
          type: string
        time:
          description: When the cleanup ended.
          type: string
          format: date-time
        dryRun:
          description: Nothing was removed, and `steps` says what would have been.
          type: boolean
          default: false
        steps:
          description: The result of each step, in the order in which they ran.
          type: array
          items:
            $ref: '#/components/schemas/StepOutcome'
          default: []
        error:
          description: Why there is no result, or null if there is one.
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required:
      - signal
      - time
    Registration:
      title: Registration
      description: 'Announces a responder: its connection status, its deadlines and
        the pods that it handles.'
      type: object
      properties:
        status:
          description: Use `lost` in the last will.
          allOf:
          - $ref: '#/components/schemas/PresenceStatus'
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        connection:
          description: Counts the broker connections within one `epoch`, so that a
            reader can drop the last will of an earlier one.
          type: integer
          default: 0
        priority:
          description: From 1,000 to 100,000. Higher priorities run first.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        selector:
          description: The labels of the pods to handle. Without it, every pod matches.
          anyOf:
          - $ref: '#/components/schemas/LabelSelector'
          - type: 'null'
          default: null
        namespaces:
          description: The namespaces of the pods to handle. If it is empty, all match.
          type: array
          items:
            type: string
          default: []
        startDeadlineSeconds:
          description: The longest silence before the first report. The default is
            20 minutes.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        heartbeatDeadlineSeconds:
          description: The longest silence between reports. The default is 20 minutes.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        heartbeatSeconds:
          description: The expected interval between reports. The default is 3 minutes.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        supportsDryRun:
          description: The responder takes part in dry runs.
          type: boolean
          default: false
        embedded:
          description: The responder runs inside a worker, and yields to any other
            process with its name.
          type: boolean
          default: false
        restoreDeadlineSeconds:
          description: Keeps a canceled Eviction this long, at most a day, so that
            the work can still be undone.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        servesNatively:
          description: The responder also serves Kubernetes' own Evictions. A pod
            that declares it in `spec.evictionResponders` gets it through those only.
          type: boolean
          default: false
      required:
      - status
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    Relief:
      title: Relief
      description: What one eviction was expected to free, and what it did free. Amounts
        are bytes or PIDs.
      type: object
      properties:
        pod:
          description: The victim's instance.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        signal:
          description: The signal that the eviction should raise.
          type: string
        state:
          description: The progress of checking that an evicted workload's memory
            or PIDs were really freed.
          allOf:
          - $ref: '#/components/schemas/ReliefState'
        observed:
          description: The last sample that listed the workload or, while it is stopping,
            the baseline sample.
          allOf:
          - $ref: '#/components/schemas/Moment'
        expected:
          description: What its stop should free. Null for a workload without statistics.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        actual:
          description: What its stop has freed. Null until it has stopped.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        freeBefore:
          description: The free amount in the baseline sample, including swap.
          type: integer
          default: 0
        outsideBefore:
          description: The usage outside all workloads in the baseline sample.
          type: integer
          default: 0
        outsideGrowthPerSecond:
          description: How fast that usage was growing.
          type: number
          default: 0
        rule:
          description: The rule that selected the victim. Empty for the rest of its
            group.
          anyOf:
          - $ref: '#/components/schemas/Rule'
          - const: ''
          default: ''
        oomKilled:
          description: The kernel ended the victim before evictd could.
          type: boolean
          default: false
      required:
      - pod
      - signal
      - state
      - observed
    ReliefState:
      title: ReliefState
      description: The progress of checking that an evicted workload's memory or PIDs
        were really freed.
      type: string
      enum:
      - Stopping
      - Releasing
      - Effective
      - Ineffective
    ReloadRequest:
      title: ReloadRequest
      description: Asks every worker of a node to read its configuration file again.
        It carries no settings.
      type: object
      properties:
        uid:
          description: Any new text. Each worker answers with it in its status.
          type: string
        fileVersion:
          description: Identifies the file that the sender has validated, so that
            a worker that cannot read it can use a copy.
          type: string
          default: ''
      required:
      - uid
    Report:
      title: Report
      description: The Active responder's progress report.
      type: object
      properties:
        evictionUid:
          description: The Eviction's `metadata.uid`, not the pod's UID. A report
            with another is ignored.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        heartbeatTime:
          description: Defaults to now. A report identical to the previous one is
            not a heartbeat.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        expectedCompletionTime:
          description: An estimate for people, which extends no deadline.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        completionTime:
          description: Hands over to the next responder.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        message:
          description: The progress or the error, in at most 4,000 characters.
          type: string
          default: ''
        pointOfNoReturn:
          description: A withdrawal no longer cancels the Eviction.
          type: boolean
          default: false
        targetGone:
          description: The target has terminated. It counts only from the built-in
            responder's name.
          type: boolean
          default: false
        setback:
          description: A failure that a responder will retry.
          anyOf:
          - $ref: '#/components/schemas/RetryableFailure'
          - type: 'null'
          default: null
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
        failed:
          description: The work ended with an error. Counts only together with `completionTime`.
          type: boolean
          default: false
        restarting:
          description: The target is being restarted. Counts only together with `targetGone`.
          type: boolean
          default: false
        oomKilled:
          description: The kernel's OOM killer ended the target. Counts only together
            with `targetGone`.
          type: boolean
          default: false
        killed:
          description: The stop ended with SIGKILL. Counts only together with `targetGone`.
          type: boolean
          default: false
        skipsRestore:
          description: The target ended by itself, and is not restored. Counts only
            together with `targetGone`.
          type: boolean
          default: false
      required:
      - evictionUid
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata|name|startTime)$: {}
      additionalProperties: false
    RequestConditionType:
      title: RequestConditionType
      description: The condition types that the controller sets on requests and Evictions,
        in write order.
      type: string
      enum:
      - Failed
      - TargetEvicted
    RequestStatus:
      title: RequestStatus
      description: The status of an EvictionRequest, published by the controller.
      type: object
      properties:
        uid:
          description: Assigned when the request first arrives.
          type: string
        generation:
          description: Rises with each change of the request's spec. It is 0 for a
            rejected request.
          type: integer
        creationTimestamp:
          description: When the request first arrived.
          type: string
          format: date-time
        observedGeneration:
          description: The generation that `conditions` describe.
          type: integer
          default: 0
        conditions:
          description: '`TargetEvicted` and `Failed`, as on the Eviction.'
          type: array
          items:
            $ref: '#/components/schemas/Condition'
          default: []
        eviction:
          description: The Eviction that carries the request out, or null if there
            is none.
          anyOf:
          - $ref: '#/components/schemas/ObjectReference'
          - type: 'null'
          default: null
        finalTime:
          description: Set once the result is final unless the spec changes. The requester
            can then delete the request.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
      required:
      - uid
      - generation
      - creationTimestamp
    RequestType:
      title: RequestType
      description: 'How long a request waits for custom responders, ordered from least
        to most strict.


        - `Soft`: It waits for every responder.

        - `SoftWithDeadline`: It becomes Hard at its deadline.'
      type: string
      enum:
      - Soft
      - SoftWithDeadline
      - Hard
    RequesterStatus:
      title: RequesterStatus
      description: One requester of an Eviction and its current intent.
      type: object
      properties:
        name:
          description: Its `{domain}/{key}`, such as `acme.io/mover`.
          type: string
        intent:
          description: Whether a requester wants its target evicted or has withdrawn
            the request.
          allOf:
          - $ref: '#/components/schemas/Intent'
      required:
      - name
      - intent
    RequesterWithdrew:
      title: RequesterWithdrew
      description: 'One requester no longer wants an eviction, which continues for
        others.


        The last withdrawal causes `EvictionCanceled` instead.'
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        requester:
          description: The `{domain}/{key}` of the one that has withdrawn.
          type: string
          default: ''
        requesters:
          description: Those that still want the eviction.
          type: array
          items:
            type: string
          default: []
        reason:
          description: Tells which event this is.
          const: RequesterWithdrew
          type: string
      required:
      - reason
      - message
      - node
      - eviction
      - dryRun
      - requester
      - requesters
    Resource:
      title: Resource
      description: A resource that can run low. It selects the victim ranking and
        is named in messages.
      type: string
      enum:
      - memory
      - ephemeral-storage
      - inodes
      - pids
    ResponderActive:
      title: ResponderActive
      description: It is a responder's turn to work on an Eviction.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        responder:
          description: Its `{domain}/{key}`, such as `acme.io/drain`.
          type: string
          default: ''
        interruptedReason:
          description: Why the controller interrupted a responder.
          anyOf:
          - $ref: '#/components/schemas/InterruptionReason'
          - type: 'null'
          default: null
        deadlineTime:
          description: When it is interrupted unless it reports. Set only while it
            is Active.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        report:
          description: The `message` of the responder's last report.
          type: string
          default: ''
        failed:
          description: The responder finished with an error, described in `message`.
            Its state is Completed.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: ResponderActive
          type: string
      required:
      - reason
      - message
      - node
      - eviction
      - dryRun
      - responder
      - interruptedReason
      - deadlineTime
      - report
      - failed
    ResponderCompleted:
      title: ResponderCompleted
      description: A responder has handed over to the next one, with or without success.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        responder:
          description: Its `{domain}/{key}`, such as `acme.io/drain`.
          type: string
          default: ''
        interruptedReason:
          description: Why the controller interrupted a responder.
          anyOf:
          - $ref: '#/components/schemas/InterruptionReason'
          - type: 'null'
          default: null
        deadlineTime:
          description: When it is interrupted unless it reports. Set only while it
            is Active.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        report:
          description: The `message` of the responder's last report.
          type: string
          default: ''
        failed:
          description: The responder finished with an error, described in `message`.
            Its state is Completed.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: ResponderCompleted
          type: string
      required:
      - reason
      - message
      - node
      - eviction
      - dryRun
      - responder
      - interruptedReason
      - deadlineTime
      - report
      - failed
    ResponderInterrupted:
      title: ResponderInterrupted
      description: A responder has lost its turn before it completed.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        responder:
          description: Its `{domain}/{key}`, such as `acme.io/drain`.
          type: string
          default: ''
        interruptedReason:
          description: Why the controller interrupted a responder.
          anyOf:
          - $ref: '#/components/schemas/InterruptionReason'
          - type: 'null'
          default: null
        deadlineTime:
          description: When it is interrupted unless it reports. Set only while it
            is Active.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        report:
          description: The `message` of the responder's last report.
          type: string
          default: ''
        failed:
          description: The responder finished with an error, described in `message`.
            Its state is Completed.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: ResponderInterrupted
          type: string
      required:
      - reason
      - message
      - node
      - eviction
      - dryRun
      - responder
      - interruptedReason
      - deadlineTime
      - report
      - failed
    ResponderStale:
      title: ResponderStale
      description: The active responder's heartbeats are overdue, but its deadline
        has not passed.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        responder:
          description: Its `{domain}/{key}`, such as `acme.io/drain`.
          type: string
          default: ''
        lastSignTime:
          description: The time of its last heartbeat, or else of its activation.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: ResponderStale
          type: string
      required:
      - reason
      - message
      - node
      - eviction
      - dryRun
      - responder
      - lastSignTime
    ResponderState:
      title: ResponderState
      description: 'The state of one responder in an Eviction''s chain.


        - `Inactive`: Its turn has not come.

        - `Interrupted`: It has missed a deadline, or was lost or skipped.

        - `Canceled`: All requests were withdrawn during its turn.

        - `Completed`: It has reported a `completionTime`, with or without success.'
      type: string
      enum:
      - Inactive
      - Active
      - Interrupted
      - Canceled
      - Completed
    ResponderStatus:
      title: ResponderStatus
      description: One responder's progress on an Eviction, as recorded by the controller.
      type: object
      properties:
        name:
          description: Its `{domain}/{key}`, as in `targetResponders`.
          type: string
          default: ''
        startTime:
          description: When it became Active. Omitted until then.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        heartbeatTime:
          description: The time of its last report that the Eviction shows. Omitted
            before the first.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        expectedCompletionTime:
          description: Its own estimate, which binds it to nothing.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        completionTime:
          description: When it handed over to the next responder. Omitted until then.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        message:
          description: Its progress or its error, in its own words.
          type: string
          default: ''
        deadlineTime:
          description: When it is interrupted unless it reports. Set only while it
            is Active.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        interruptedReason:
          description: Why the controller interrupted a responder.
          anyOf:
          - $ref: '#/components/schemas/InterruptionReason'
          - type: 'null'
          default: null
        pointOfNoReturn:
          description: It has begun work that a withdrawal cannot cancel.
          type: boolean
          default: false
        setback:
          description: A failure that a responder will retry.
          anyOf:
          - $ref: '#/components/schemas/RetryableFailure'
          - type: 'null'
          default: null
        failed:
          description: The responder finished with an error, described in `message`.
            Its state is Completed.
          type: boolean
          default: false
        restarting:
          description: The built-in responder stopped the target in order to restart
            it.
          type: boolean
          default: false
        oomKilled:
          description: The built-in responder found that the kernel's OOM killer ended
            the target first.
          type: boolean
          default: false
        killed:
          description: The built-in responder's stop ended with SIGKILL.
          type: boolean
          default: false
        skipsRestore:
          description: The target ended before the built-in responder stopped it,
            and evictd will not start it.
          type: boolean
          default: false
        simulated:
          description: The controller only pretended to stop the target, on a demo
            node.
          type: boolean
          default: false
      required: []
    RespondersOmitted:
      title: RespondersOmitted
      description: Some responders select the target, but do not fit in the chain
        of its new Eviction.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        node:
          description: The same as in the topic.
          type: string
          default: ''
        eviction:
          description: The Eviction's `metadata.name`, such as `pod-1-web`.
          type: string
          default: ''
        dryRun:
          description: The Eviction is a dry run, which stops nothing.
          type: boolean
          default: false
        drain:
          description: The reason of the drain that the eviction is part of.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        responders:
          description: The first few that are left out.
          type: array
          items:
            type: string
          default: []
        reason:
          description: Tells which event this is.
          const: RespondersOmitted
          type: string
      required:
      - reason
      - message
      - node
      - eviction
      - dryRun
      - responders
    RestartAboveIgnored:
      title: RestartAboveIgnored
      description: A workload is not restarted, although it is above its `restartAbove`.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        restartAbove:
          description: The level as configured, such as `500Mi`.
          type: string
          default: ''
        pod:
          description: The instance that keeps running.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        why:
          description: What prevents the restart, in words.
          type: string
          default: ''
        reason:
          description: Tells which event this is.
          const: RestartAboveIgnored
          type: string
      required:
      - reason
      - message
      - signal
      - restartAbove
      - pod
      - why
    RestartFailed:
      title: RestartFailed
      description: 'A workload that evictd restarted has not become ready. There is
        one event per restart.


        A start that the runtime refuses leaves the workload stopped, and causes `StillStopped`
        instead.'
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        pod:
          description: The instance that was stopped, as in the `Evicted` event.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        failure:
          description: How a restarted workload has failed to become ready.
          anyOf:
          - $ref: '#/components/schemas/RestartFailure'
          - type: 'null'
          default: null
        requested:
          description: 'A request asked for the restart. Otherwise `action: restart`
            or `restartAbove` did.'
          type: boolean
          default: false
        seconds:
          description: The time since the restart.
          type: number
          default: 0
        reason:
          description: Tells which event this is.
          const: RestartFailed
          type: string
      required:
      - reason
      - message
      - pod
      - failure
      - requested
      - seconds
    RestartFailure:
      title: RestartFailure
      description: 'How a restarted workload has failed to become ready.


        - `Crashing`: It exits again and again, and its restart policy starts it each
        time.

        - `Exited`: It has exited, and nothing has started it again.

        - `Unhealthy`: It runs, but fails its health check.'
      type: string
      enum:
      - Crashing
      - Exited
      - Unhealthy
    RestorePlan:
      title: RestorePlan
      description: When an evicted workload starts again, published so that this survives
        a restart.
      type: object
      properties:
        pod:
          description: The instance that is or was evicted.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        leader:
          description: The workload for whose sake `pod` is evicted, usually itself.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        isCause:
          description: The leader caused the pressure or exceeded its `restartAbove`.
          type: boolean
          default: false
        usageBefore:
          description: A cause's level before its growth, in bytes or PIDs. Null if
            unknown.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        yieldedTo:
          description: The cause in whose place the leader is evicted, if any.
          anyOf:
          - $ref: '#/components/schemas/YieldedTo'
          - type: 'null'
          default: null
        medianUsage:
          description: The median of a victim that is no cause, in bytes or PIDs.
            Null if unknown.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        waitSeconds:
          description: A cause's back-off, or how long another victim must fit.
          type: number
          default: 0
        previousWaitSeconds:
          description: The leader's last wait. Null if this is its first eviction
            since it last ran for ten minutes.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        why:
          description: The reason for the back-off, in words.
          type: string
          default: ''
        lastDownTime:
          description: When the workload was last seen stopping or stopped.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        optionalDependencies:
          description: Compose dependencies that were not stopped with it. A cause
            does not wait for them.
          type: array
          items:
            type: string
          default: []
        wasStarting:
          description: The instance had run for less than ten minutes.
          type: boolean
          default: false
        leftFiles:
          description: It was stopped for a disk, and that did not free enough. Free
            space must then be steady for `waitSeconds`.
          type: boolean
          default: false
        medianMemory:
          description: Its median memory usage in bytes, if it is evicted for another
            resource.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        unreadyDependencies:
          description: The dependencies that failed their health check while it was
            still running.
          type: array
          items:
            type: string
          default: []
        starved:
          description: The workload that the leader has starved. The restore waits
            for it to recover.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        causeRate:
          description: Set for a leader that yields, until `GrowthAccelerated` has
            reported its cause.
          anyOf:
          - $ref: '#/components/schemas/CauseRate'
          - type: 'null'
          default: null
      required:
      - pod
      - leader
    RestorePolicy:
      title: RestorePolicy
      description: 'Whether evictd restores a stopped workload automatically.


        - `never`: The workload''s settings disable automatic restore.

        - `manual`: Automatic restore is enabled, but no runtime can start the workload
        or a start would not help.'
      type: string
      enum:
      - auto
      - never
      - manual
    RestoreWait:
      title: RestoreWait
      description: Why an automatic restore is unwanted.
      type: object
      properties:
        code:
          description: Why a stopped workload is not restored automatically.
          allOf:
          - $ref: '#/components/schemas/WaitCode'
        message:
          description: The same in words.
          type: string
          default: ''
      required:
      - code
    Restored:
      title: Restored
      description: A workload that evictd had stopped runs again.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: Its `namespace/name`.
          type: string
          default: ''
        seconds:
          description: The time since its stop.
          type: number
          default: 0
        ordered:
          description: evictd itself has started it.
          type: boolean
          default: false
        addressChanges:
          description: The IP addresses that differ from those before its stop.
          type: array
          items:
            $ref: '#/components/schemas/AddressChange'
          default: []
        drain:
          description: The reason of the drain that had stopped it.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: Restored
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - seconds
      - ordered
    RetryableFailure:
      title: RetryableFailure
      description: A failure that a responder will retry.
      type: object
      properties:
        cause:
          description: A code of at most 100 characters. A responder chooses its own,
            and the built-in one uses `Budget`, `Refused`, `Failed`, `DisruptionBudget`
            or `Admission`.
          type: string
        attempts:
          description: How often the responder has tried so far.
          type: integer
          default: 0
        nextTryTime:
          description: When it tries again, if it knows.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        causeDetail:
          description: The cause in at most 500 characters, without the target's name
            and the attempts.
          type: string
          default: ''
      required:
      - cause
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    Role:
      title: Role
      description: What a container is likely to be for.
      type: string
      enum:
      - Application
      - DataStore
      - Broker
      - Proxy
      - Network
      - Job
    Rule:
      title: Rule
      description: 'The rule that selects a victim.


        - `Cause`: The cause is a candidate, and is evicted.

        - `HeldCause`: The cause is held, so the eviction waits for a hard threshold.

        - `ExemptCause`: The cause cannot be evicted. Only less important workloads
        yield to it.

        - `Settled`: The cause has been evicted, and usage has stopped growing. Nothing
        else is evicted.

        - `Full`: There is no cause, so priority and the excess over the usual usage
        decide.

        - `Starved`: A workload is starved, and no candidate is its cause. Nothing
        is evicted.

        - `Covering`: The ranking decides among the pods that can cover the shortfall.'
      type: string
      enum:
      - Cause
      - HeldCause
      - ExemptCause
      - Settled
      - Full
      - Starved
      - Covering
    RunningAgain:
      title: RunningAgain
      description: A restart has finished, or a workload that was down after a kill
        or a start has returned.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        pod:
          description: The instance that had ended.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: RunningAgain
          type: string
      required:
      - reason
      - message
      - pod
    Shortfall:
      title: Shortfall
      description: What evictions must free to end one threshold breach, and how the
        victim is selected.
      type: object
      properties:
        deficit:
          description: The distance to the threshold in bytes or PIDs; an estimate
            for a stall threshold.
          type: integer
        evictable:
          description: What all measured candidates together would free.
          type: integer
        growthPerSecond:
          description: The steady growth of all causes.
          type: number
          default: 0
        exemptGrowthPerSecond:
          description: The part of that growth which no eviction can stop.
          type: number
          default: 0
        growing:
          description: The UIDs of the candidates whose growth causes the pressure,
            in eviction order. If there are none, up to 20 that are above their median
            usage, which lead their priority.
          type: array
          items:
            type: string
          default: []
        restriction:
          description: Why the rule spares other candidates that free less than `minimumRelief`.
          type: string
          default: ''
        minimumRelief:
          description: What a candidate must free for the restriction not to spare
            it.
          type: integer
          default: 0
        priorityLimit:
          description: If set, the restriction also spares candidates of this priority
            or higher.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        skipsUnmeasured:
          description: Candidates without statistics are not worth trying.
          type: boolean
          default: false
        consumer:
          description: The main consumer that cannot be evicted, and what the operator
            can do about it.
          type: string
          default: ''
        starved:
          description: '`starvedPod` and what it suffers, in words.'
          type: string
          default: ''
        rule:
          description: The rule that selects a victim.
          anyOf:
          - $ref: '#/components/schemas/Rule'
          - const: ''
          default: ''
        cause:
          description: The growth behind the pressure, if any is known.
          anyOf:
          - $ref: '#/components/schemas/Cause'
          - type: 'null'
          default: null
        isDelayed:
          description: The restriction ends by itself, and causes no `NothingLeftToEvict`
            event.
          type: boolean
          default: false
        starvedPod:
          description: For `psi.workload.starved`, the workload that suffers.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        process:
          description: The process of the cause that is ended, in which case no workload
            is stopped.
          anyOf:
          - $ref: '#/components/schemas/WorkloadProcess'
          - type: 'null'
          default: null
        largerCause:
          description: Growth that exceeds that of `cause`, but that no eviction can
            stop.
          anyOf:
          - $ref: '#/components/schemas/Cause'
          - type: 'null'
          default: null
      required:
      - deficit
      - evictable
    SignalReading:
      title: SignalReading
      description: The value of one eviction signal.
      type: object
      properties:
        available:
          description: What is left, in the signal's unit. Thresholds are compared
            with it.
          anyOf:
          - type: integer
          - type: number
        capacity:
          description: The total, to which a threshold's percentage refers.
          anyOf:
          - type: integer
          - type: number
        time:
          description: When it was measured. The default is the observation's time.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        views:
          description: Alternative calculations of `available` by name, from which
            the profile selects one.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
          default: {}
        stallSeconds:
          description: For a PSI signal, the kernel's cumulative stall time, which
            does not lag like the average.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        timeUnknown:
          description: The source gave no timestamp, so `time` does not apply. As
            in the kubelet, both this reading and the next count as new statistics.
          type: boolean
          default: false
        reclaimable:
          description: On a demo node, what deleting dead containers and unused images
            would free. If it is set, that reclaim is simulated before an eviction.
            Real hosts ignore it.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
      required:
      - available
      - capacity
    SkippedWorkload:
      title: SkippedWorkload
      description: A workload that the evictor temporarily skips, published so that
        this survives a restart.
      type: object
      properties:
        pod:
          description: The instance whose eviction failed.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        why:
          description: What went wrong, in words.
          type: string
        until:
          description: When it becomes a candidate again.
          type: string
          format: date-time
        lastResortTime:
          description: From this time, a hard eviction may still select it if there
            is no other candidate.
          type: string
          format: date-time
        everyLife:
          description: It was evicted but replaced, so all instances with its name
            are skipped.
          type: boolean
          default: false
        soft:
          description: The eviction that failed was a soft one.
          type: boolean
          default: false
      required:
      - pod
      - why
      - until
      - lastResortTime
    SourceFailed:
      title: SourceFailed
      description: The collector cannot read one of its sources. If that lasts, it
        is an open problem.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        source:
          description: What it tried to read, such as a runtime or a signal's file.
          type: string
          default: ''
        cause:
          description: The error, in words.
          type: string
          default: ''
        reason:
          description: Tells which event this is.
          const: SourceFailed
          type: string
      required:
      - reason
      - message
      - source
      - cause
    StaleProxy:
      title: StaleProxy
      description: A running proxy that may still use the former addresses of other
        workloads.
      type: object
      properties:
        pod:
          description: The proxy's instance.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        since:
          description: When the first of those addresses changed.
          type: string
          format: date-time
        upstreams:
          description: The workloads whose addresses have changed.
          type: array
          items:
            type: string
          default: []
        command:
          description: A shell command for the host that makes the proxy resolve their
            names again.
          type: string
          default: ''
        reloadError:
          description: Why its `reloadCommand` has failed. Empty if it has none.
          type: string
          default: ''
      required:
      - pod
      - since
    StepOutcome:
      title: StepOutcome
      description: What one reclaim step freed.
      type: object
      properties:
        step:
          description: Its name in the order's `steps`.
          type: string
        freedBytes:
          description: The gain in free space, as measured on the file system.
          type: integer
          default: 0
        freedInodes:
          description: The gain in free inodes, as measured on the file system.
          type: integer
          default: 0
        listedBytes:
          description: The size that the runtime reports for the items removed, or
            that a dry run would remove.
          type: integer
          default: 0
        taken:
          description: The names of the first 20 of those items.
          type: array
          items:
            type: string
          default: []
        takenTotal:
          description: The number of all those items.
          type: integer
          default: 0
        error:
          description: Why the step failed, or null if it did not.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        kept:
          description: What it left in place, by reason.
          type: array
          items:
            $ref: '#/components/schemas/Kept'
          default: []
      required:
      - step
    StillDrained:
      title: StillDrained
      description: After a reboot, a drain still leaves workloads stopped.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        workloads:
          description: Their names, as `namespace/name`.
          type: array
          items:
            type: string
          default: []
        reason:
          description: Tells which event this is.
          const: StillDrained
          type: string
      required:
      - reason
      - message
      - workloads
    StillStopped:
      title: StillStopped
      description: A workload that evictd stopped has not been restored for a long
        time.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: Its `namespace/name`.
          type: string
          default: ''
        seconds:
          description: The time since its stop.
          type: number
          default: 0
        why:
          description: What blocks its restore, in words.
          type: string
          default: ''
        startError:
          description: Set if a start after a requested stop has failed, which is
            reported at once.
          type: string
          default: ''
        unstartable:
          description: The runtime refuses to start it, so `evictd restore` does not
            help.
          type: boolean
          default: false
        reason:
          description: Tells which event this is.
          const: StillStopped
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - seconds
      - why
    StopHistory:
      title: StopHistory
      description: How often evictd recently stopped a workload, published so its
        backoff survives a restart.
      type: object
      properties:
        pod:
          description: The instance that was stopped last.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        count:
          description: The number of recent stops of workloads with this name.
          type: integer
        firstTime:
          description: When the first of those stops happened.
          type: string
          format: date-time
        time:
          description: When the last of those stops happened.
          type: string
          format: date-time
        returned:
          description: evictd has since restored it.
          type: boolean
          default: false
        forgotten:
          description: An operator has asked never to restore this instance.
          type: boolean
          default: false
        normalUsage:
          description: The headroom that its restore needs, in bytes or PIDs according
            to the signal. Null if unknown.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        reported:
          description: This instance has had its `StillStopped` event.
          type: boolean
          default: false
        requested:
          description: The part of `count` that was not for pressure, such as drains.
          type: integer
          default: 0
      required:
      - pod
      - count
      - firstTime
      - time
    Stopped:
      title: Stopped
      description: A workload that evictd stopped. It is keyed by name, because a
        restart changes the UID.
      type: object
      properties:
        uid:
          description: The instance that was stopped.
          type: string
        time:
          description: When its stop ended.
          type: string
          format: date-time
        runtimeId:
          description: As in its pod, which is no longer listed.
          type: string
          default: ''
        runtimeName:
          description: As in its pod, which is no longer listed.
          type: string
          default: ''
        signal:
          description: The signal that it was stopped for, or null for a request without
            pressure.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        eviction:
          description: The name of the Eviction that stopped it.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        restore:
          description: Whether evictd restores a stopped workload automatically.
          default: auto
          allOf:
          - $ref: '#/components/schemas/RestorePolicy'
        lastUsage:
          description: Its working set plus swap at the stop, in bytes. Null if unknown.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        lastProcesses:
          description: Its number of PIDs at the stop. Null if unknown.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        dependsOn:
          description: The workloads that must run before it is restored.
          type: array
          items:
            type: string
          default: []
        group:
          description: Its members are restored only when there is headroom for all
            of them.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        labels:
          description: Those of its pod, so that disruption budgets keep counting
            it.
          type: object
          additionalProperties:
            type: string
          default: {}
        attempts:
          description: The number of starts that have failed.
          type: integer
          default: 0
        nextTryTime:
          description: The earliest start after a failed one.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        service:
          description: As in its pod, which is no longer listed.
          type: string
          default: ''
        replicaName:
          description: As in its pod, which is no longer listed.
          type: string
          default: ''
        aliases:
          description: As in its pod, which is no longer listed.
          type: array
          items:
            type: string
          default: []
        addresses:
          description: Its IP address on each network before the stop.
          type: object
          additionalProperties:
            type: string
          default: {}
        attachedTo:
          description: As in its pod, which is no longer listed.
          type: array
          items:
            type: string
          default: []
        drain:
          description: The drain that stopped a workload.
          anyOf:
          - $ref: '#/components/schemas/DrainRecord'
          - type: 'null'
          default: null
        startError:
          description: Why the last start failed, or empty if none has.
          type: string
          default: ''
        stopTime:
          description: When its stop began.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        wait:
          description: Why an automatic restore is unwanted.
          anyOf:
          - $ref: '#/components/schemas/RestoreWait'
          - type: 'null'
          default: null
        waitEndTime:
          description: When its last `wait` ended.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        runtime:
          description: As in its pod, which is no longer listed.
          type: string
          default: ''
        cause:
          description: The `namespace/name` of the workload whose growth led to the
            eviction, if that is known.
          type: string
          default: ''
        restartPending:
          description: A restart had to wait for an address, and follows whatever
            `restore` says.
          type: boolean
          default: false
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        rev:
          description: Rises with each message within one `epoch`, so that a reader
            can drop an outdated one.
          type: integer
          default: 0
      required:
      - uid
      - time
    StuckAtLimit:
      title: StuckAtLimit
      description: A workload's own limit keeps it from working.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The instance that hangs.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        limit:
          description: The limit in bytes or PIDs.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: StuckAtLimit
          type: string
      required:
      - reason
      - message
      - signal
      - pod
      - limit
    StuckWorkload:
      title: StuckWorkload
      description: A workload that its own limit of memory or PIDs keeps from working.
      type: object
      properties:
        pod:
          description: The instance that hangs.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        signal:
          description: Tells whether the limit is one of memory or of PIDs.
          type: string
        limit:
          description: The limit in bytes or PIDs.
          type: integer
        message:
          description: What was observed, in words.
          type: string
      required:
      - pod
      - signal
      - limit
      - message
    SuspectedLeak:
      title: SuspectedLeak
      description: A workload or host process that has kept growing. Amounts are bytes
        or PIDs.
      type: object
      properties:
        pod:
          description: The workload, or the host process as `host/NAME-PID`.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        signal:
          description: The signal that the growth lowers.
          type: string
        before:
          description: Its usage when the growth began.
          type: integer
        usage:
          description: Its usage now.
          type: integer
        seconds:
          description: How long it has been growing.
          type: number
        expectedTime:
          description: When it reaches `limit` at this rate, or else when `signal`
            meets its hard threshold.
          type: string
          format: date-time
        limit:
          description: Its own limit, if it reaches that first.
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
    SystemOOM:
      title: SystemOOM
      description: The kernel's OOM killer has killed processes.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        killed:
          description: The number of processes.
          type: integer
          default: 0
        victims:
          description: '`pod`, unless it is only `likely`.'
          type: array
          items:
            $ref: '#/components/schemas/PodReference'
          default: []
        pod:
          description: The victim, or null if it is unknown.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        likely:
          description: '`pod` is inferred, not counted.'
          type: boolean
          default: false
        ended:
          description: The victim has ended. Otherwise it survived the loss of these
            processes.
          type: boolean
          default: false
        limit:
          description: Whose memory was exhausted when the kernel killed a process.
          default: unknown
          allOf:
          - $ref: '#/components/schemas/Limit'
        limitBytes:
          description: The victim's own memory limit, if that was the one reached.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        repeated:
          description: It belongs to a loop, which `OOMKillLoop` reports.
          type: boolean
          default: false
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: SystemOOM
          type: string
      required:
      - reason
      - message
      - killed
      - victims
      - pod
      - likely
      - ended
      - limit
      - limitBytes
      - repeated
    Target:
      title: Target
      description: The object to evict.
      type: object
      properties:
        pod:
          description: The workload instance, which is the only supported kind of
            target.
          allOf:
          - $ref: '#/components/schemas/PodTarget'
      required:
      - pod
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    TargetResponder:
      title: TargetResponder
      description: One responder in an Eviction's chain. The set of responders never
        changes once written.
      type: object
      properties:
        name:
          description: Its `{domain}/{key}`, such as `acme.io/drain`.
          type: string
        priority:
          description: Higher priorities run first.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        state:
          description: The state of one responder in an Eviction's chain.
          allOf:
          - $ref: '#/components/schemas/ResponderState'
      required:
      - name
      - state
    ThresholdReading:
      title: ThresholdReading
      description: A threshold, and the reading of its signal.
      type: object
      properties:
        signal:
          description: The signal that it watches, such as `memory.available`.
          type: string
        value:
          description: Its level as configured, such as `10%`.
          type: string
        available:
          description: The signal's reading, or null if it was not measured.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
        met:
          description: The signal fell below the level, and has not regained it plus
            the minimum reclaim.
          type: boolean
      required:
      - signal
      - value
      - available
      - met
    ThresholdStatus:
      title: ThresholdStatus
      description: The evaluation of one configured or derived threshold. Amounts
        are in the signal's unit.
      type: object
      properties:
        signal:
          description: The signal that it watches, such as `memory.available`.
          type: string
        operator:
          description: How the reading is compared with the level, which is `LessThan`.
          type: string
        value:
          description: Its level as configured, such as `10%`.
          type: string
        gracePeriodSeconds:
          description: How long it must stay met before it is due. It is 0 for a hard
            threshold.
          type: number
        quantity:
          description: Its level as an absolute amount, or null if the signal was
            not measured.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        minimumReclaim:
          description: How far above its level the signal must rise again, as configured.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        available:
          description: The signal's reading, or null if it was not measured.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        capacity:
          description: The total to which a percentage refers, or null if the signal
            was not measured.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        observationTime:
          description: When the signal was measured.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        met:
          description: The signal fell below the level, and has not regained it plus
            the minimum reclaim.
          type: boolean
          default: false
        metWithMinimumReclaim:
          description: The signal is below the level plus the minimum reclaim, even
            if it never met the threshold.
          type: boolean
          default: false
        due:
          description: It has been met for its grace period.
          type: boolean
          default: false
        fresh:
          description: It is due, and its reading is newer than in the previous observation.
            Acting only then keeps one reading from causing two evictions.
          type: boolean
          default: false
        firstObserved:
          description: Since when it has been met, or null if it is not.
          anyOf:
          - $ref: '#/components/schemas/Moment'
          - type: 'null'
          default: null
        name:
          description: What the configuration calls it, if anything.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        allOf:
          description: For a composite threshold, the parts that must all hold.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/ThresholdTerm'
          - type: 'null'
          default: null
        anyOf:
          description: For a composite threshold, the parts of which one must hold.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/ThresholdTerm'
          - type: 'null'
          default: null
        rankBy:
          description: The usage by which victims are ranked, if not that of `signal`.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        leadSeconds:
          description: 'Set while a default forecast threshold is due: the time left
            to stop a victim before the level that it forecasts. Only a victim that
            needs this much time is evicted.'
          anyOf:
          - type: number
          - type: 'null'
          default: null
        subsided:
          description: Only the average of stalls meets the threshold, so it stops
            nothing and delays no restore.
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
          description: The signal that this part compares.
          type: string
        value:
          description: Its level as configured, such as `10%`.
          type: string
        available:
          description: The signal's reading, or null if it was not measured.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        met:
          description: This part holds, whether or not the whole threshold does.
          type: boolean
          default: false
        withinSeconds:
          description: If set, the signal must be declining fast enough to be below
            `value` within this time.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        quantity:
          description: The absolute amount of `value`, if the signal was measured.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        subsided:
          description: Only the average of stalls meets the term. The stalls themselves
            have ended.
          type: boolean
          default: false
      required:
      - signal
      - value
    Toleration:
      title: Toleration
      description: A Kubernetes toleration. It affects only pod admission under node
        pressure.
      type: object
      properties:
        key:
          description: The taint, such as `node.kubernetes.io/memory-pressure`. Empty
            for all taints.
          type: string
          default: ''
        operator:
          description: '`Exists` for any value of the taint, or `Equal`, which is
            the default.'
          type: string
          default: ''
        value:
          description: What `Equal` compares the taint's value with.
          type: string
          default: ''
        effect:
          description: The taint's effect, such as `NoSchedule`. Empty for all effects.
          type: string
          default: ''
      required: []
    TrackedProcess:
      title: TrackedProcess
      description: One process outside all workloads, whose growth is measured like
        a workload's.
      type: object
      properties:
        name:
          description: Its program, as the kernel abbreviates it.
          type: string
        pid:
          description: Its ID on the host.
          type: integer
        uid:
          description: Differs for a later process with the same PID.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        startTime:
          description: When the process started, if that is known.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        memoryBytes:
          description: Its anonymous and swapped memory.
          type: integer
          default: 0
        unit:
          description: Its systemd service, if it has one.
          type: string
          default: ''
        oomScoreAdj:
          description: Its bias for the kernel's OOM killer, from -1000 (never killed)
            to 1000.
          type: integer
          default: 0
      required:
      - name
      - pid
      - uid
    UnreadyRestart:
      title: UnreadyRestart
      description: A workload that evictd restarted, and that has neither become ready
        nor failed.
      type: object
      properties:
        pod:
          description: The instance that was stopped.
          allOf:
          - $ref: '#/components/schemas/PodReference'
        time:
          description: When it was started again.
          type: string
          format: date-time
      required:
      - pod
      - time
    UsageChange:
      title: UsageChange
      description: How much an item grew before its measurement.
      type: object
      properties:
        seconds:
          description: The length of the period.
          anyOf:
          - type: integer
          - type: number
        bytes:
          description: The growth, which is negative if the item shrank.
          type: integer
        inodes:
          description: The growth in files and directories, or null if they are not
            counted.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
      required:
      - seconds
      - bytes
    Verdict:
      title: Verdict
      description: 'Whether a workload can be evicted.


        - `Victim`: This pass has selected it.

        - `Leaving`: Its eviction is in progress.'
      type: string
      enum:
      - Victim
      - Candidate
      - Leaving
      - Failed
      - Held
      - Critical
      - Protected
    VerdictCode:
      title: VerdictCode
      description: 'Distinguishes the reasons for a verdict that are not the pod''s
        own protection.


        - `OnlyAsCause`: It stops only if it causes the pressure, due to `protect:
        unless-cause` or a dependent.

        - `Blocked`: It would be stopped as the cause, but the row''s obstacle prevents
        that at present.'
      type: string
      enum:
      - NotOptedIn
      - CoveredAutomatically
      - OnlyAsCause
      - Blocked
    Volume:
      title: Volume
      description: A volume in a pod's spec.
      type: object
      properties:
        name:
          description: Unique within the pod, and the same as in its statistics.
          type: string
          default: ''
        kind:
          description: The Kubernetes volume source, such as `emptyDir`.
          type: string
          default: ''
        medium:
          description: '`Memory` for an `emptyDir` that uses no disk.'
          type: string
          default: ''
        sizeLimit:
          description: The bytes in an `emptyDir` above which the pod is evicted.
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
          description: That of its entry in the pod's `volumes`.
          type: string
          default: ''
        usedBytes:
          description: The space that its files occupy.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        inodesUsed:
          description: The number of its files and directories.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        time:
          description: When it was measured, which can be well before the observation.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        fileSystem:
          description: '`nodefs`, `imagefs`, `containerfs` or a data disk. Local volumes
            default to nodefs.'
          anyOf:
          - type: string
          - type: 'null'
          default: null
        shared:
          description: True if others can write to it too. Growth then counts up to
            the pod's `writtenBytes`.
          type: boolean
          default: false
        deleted:
          description: True if this is no volume, but the space held by deleted files
            that the pod has open.
          type: boolean
          default: false
        infrequent:
          description: True if it is too large to measure in every scan, and repeated
            with its `time` in between.
          type: boolean
          default: false
      required: []
    WaitCode:
      title: WaitCode
      description: Why a stopped workload is not restored automatically.
      type: string
      enum:
      - OtherRelease
      - ProjectStopped
      - ForegroundRun
      - Address
    WishAnswered:
      title: WishAnswered
      description: An operator command has changed its state.
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        wish:
          description: The status of one operator command.
          anyOf:
          - $ref: '#/components/schemas/OperatorCommandStatus'
          - type: 'null'
          default: null
        warning:
          description: Set while a hold covers no workload.
          type: string
          default: ''
        reason:
          description: Tells which event this is.
          const: WishAnswered
          type: string
      required:
      - reason
      - message
      - wish
    WorkerFault:
      title: WorkerFault
      description: One problem of a worker process.
      type: object
      properties:
        message:
          description: The problem in words.
          type: string
        code:
          description: The kind of a worker's problem, if it is one that programs
            need to recognize.
          anyOf:
          - $ref: '#/components/schemas/FaultCode'
          - const: ''
          default: ''
      required:
      - message
    WorkerStatus:
      title: WorkerStatus
      description: The status of a worker process.
      type: object
      properties:
        worker:
          description: 'The last level of the topic: its role, or `all` if it has
            several.'
          type: string
        status:
          description: Use `lost` in the last will.
          allOf:
          - $ref: '#/components/schemas/PresenceStatus'
        epoch:
          description: Identifies one run of the publisher, and is higher for a later
            one, such as its start time in milliseconds. 0 if the publisher does not
            number its messages.
          type: integer
          default: 0
        connection:
          description: Counts the broker connections within one `epoch`, so that a
            reader can drop the last will of an earlier one.
          type: integer
          default: 0
        version:
          description: The release of the program that it runs.
          type: string
          default: ''
        machine:
          description: Identifies its host. evictd refuses to start while another
            host serves the same node.
          type: string
          default: ''
        startTime:
          description: When the process started.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        serves:
          description: Patterns for the other nodes that it works for, such as `demo-*`.
          type: array
          items:
            type: string
          default: []
        message:
          description: Its present problems in one line. Empty if it is healthy.
          type: string
          default: ''
        lag:
          description: Its delays in seconds, and other statistics, by name.
          type: object
          additionalProperties:
            type: number
          default: {}
        fileHolds:
          description: The holds in the node's hold file. Null unless the process
            runs the responder and has read that file.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/OperatorCommand'
          - type: 'null'
          default: null
        configuration:
          description: Its file and its last reload. Null if the process cannot reload.
          anyOf:
          - $ref: '#/components/schemas/ConfigurationStatus'
          - type: 'null'
          default: null
        gateway:
          description: The state of its HTTP server. Null if the process runs no gateway.
          anyOf:
          - $ref: '#/components/schemas/GatewayStatus'
          - type: 'null'
          default: null
        unreadyRestarts:
          description: The restarts whose result is still open. Only the responder
            lists them.
          type: array
          items:
            $ref: '#/components/schemas/UnreadyRestart'
          default: []
        outages:
          description: The workloads that are down although they should run. Only
            the responder lists them.
          type: array
          items:
            $ref: '#/components/schemas/Outage'
          default: []
        messageTime:
          description: Since when `message` has not been empty.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        staleProxies:
          description: The proxies that may use former addresses. Only the responder
            lists them.
          type: array
          items:
            $ref: '#/components/schemas/StaleProxy'
          default: []
        faults:
          description: The problems that `message` joins into one line.
          type: array
          items:
            $ref: '#/components/schemas/WorkerFault'
          default: []
        without:
          description: The workers that a process named `all` leaves out, so that
            others can take their place.
          type: array
          items:
            type: string
          default: []
      required:
      - worker
      - status
    WorkloadProcess:
      title: WorkloadProcess
      description: A replaceable process that has grown more than the others in its
        workload.
      type: object
      properties:
        workloadUid:
          description: The `uid` of the pod that it runs in.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        name:
          description: Its program, without arguments.
          type: string
        pid:
          description: Its ID on the host.
          type: integer
        uid:
          description: Differs for a later process with the same PID.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        parentPid:
          description: The ID of its parent on the host.
          type: integer
        role:
          description: What a process is to its server.
          allOf:
          - $ref: '#/components/schemas/ProcessRole'
        beforeBytes:
          description: Its anonymous and swapped memory before the growth.
          type: integer
          default: 0
        memoryBytes:
          description: Its anonymous and swapped memory now. For a backend, this includes
            the growth of its query's parallel workers.
          type: integer
          default: 0
        poolGrowthBytes:
          description: Its growth plus that of the processes like it. This is 0 for
            a process that is only listed to show that it still runs.
          type: integer
          default: 0
        workloadBeforeBytes:
          description: The whole workload's memory before the growth.
          type: integer
          default: 0
        workloadPerSecond:
          description: The whole workload's present growth rate, in bytes.
          type: number
          default: 0
        slot:
          description: 'The process that must keep running or be replaced: this one,
            or a helper''s worker.'
          anyOf:
          - $ref: '#/components/schemas/ProcessSlot'
          - type: 'null'
          default: null
        poolSizeBefore:
          description: How many processes like it there were before the growth; 0
            if unknown.
          type: integer
          default: 0
      required:
      - workloadUid
      - name
      - pid
      - uid
      - parentPid
      - role
    WouldEvict:
      title: WouldEvict
      description: '`observe` mode leaves `pod` running, although a threshold or its
        `restartAbove` is met.'
      type: object
      properties:
        message:
          description: A text for people. Its wording can change, so no code may parse
            it.
          type: string
          default: ''
        signal:
          description: The signal that it concerns, such as `memory.available`. Null
            if it concerns none.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        resource:
          description: A resource that can run low. It selects the victim ranking
            and is named in messages.
          anyOf:
          - $ref: '#/components/schemas/Resource'
          - const: ''
          default: ''
        available:
          description: The reading of the signal, in its unit.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          default: null
        threshold:
          description: The absolute amount of `value`, in the signal's unit.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        value:
          description: The threshold as configured, such as `10%`.
          type: string
          default: ''
        hard:
          description: The threshold has no grace period.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        restartAbove:
          description: Set if it would be restarted, in which case the event describes
            no threshold.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        pod:
          description: The workload that `act` mode would stop or restart.
          anyOf:
          - $ref: '#/components/schemas/PodReference'
          - type: 'null'
          default: null
        offender:
          description: The service that caused an incident. Amounts are bytes or PIDs,
            and omitted if unknown.
          anyOf:
          - $ref: '#/components/schemas/Offender'
          - type: 'null'
          default: null
        growth:
          description: How much the cause has grown, in the unit of the signal, such
            as bytes or PIDs.
          anyOf:
          - $ref: '#/components/schemas/CauseGrowth'
          - type: 'null'
          default: null
        reason:
          description: Tells which event this is.
          const: WouldEvict
          type: string
      required:
      - reason
      - message
    YieldedTo:
      title: YieldedTo
      description: The cause of pressure for which a workload of lower priority was
        stopped.
      type: object
      properties:
        cause:
          description: The growth that could not be stopped at its source.
          allOf:
          - $ref: '#/components/schemas/Cause'
        changed:
          description: When the workload was selected.
          allOf:
          - $ref: '#/components/schemas/Moment'
        hasEnded:
          description: The cause has exited, or has released what it had gained.
          type: boolean
          default: false
      required:
      - cause
      - changed
    HandWrittenContainer:
      title: HandWrittenContainer
      description: A container in a pod's spec.
      type: object
      properties:
        name:
          description: Unique within the pod, and the same as in its statistics.
          type: string
          default: ''
        requests:
          description: What it has reserved, in bytes or cores by resource name.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
            - $ref: '#/components/schemas/Quantity'
          default: {}
        limits:
          description: The most that it may use, in bytes or cores by resource name.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
            - $ref: '#/components/schemas/Quantity'
          default: {}
        restartPolicy:
          description: '`Always` makes an init container a sidecar.'
          anyOf:
          - type: string
          - type: 'null'
          default: null
        finishTime:
          description: Set once the container has exited.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
      required: []
      patternProperties:
        ? ^(\$schema|apiVersion|args|command|env|envFrom|image|imagePullPolicy|kind|lifecycle|livenessProbe|metadata|ports|readinessProbe|resizePolicy|resources|restartPolicyRules|securityContext|startupProbe|stdin|stdinOnce|targetContainerName|terminationMessagePath|terminationMessagePolicy|tty|volumeDevices|volumeMounts|workingDir)$
        : {}
      additionalProperties: false
    HandWrittenContainerSpec:
      title: HandWrittenContainerSpec
      description: A container of a Kubernetes Pod.
      type: object
      properties:
        name:
          description: Unique within the pod, and the same as in its statistics.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
        resources:
          description: The resources of a container or a whole pod.
          default:
            requests: {}
            limits: {}
          anyOf:
          - allOf:
            - $ref: '#/components/schemas/HandWrittenResourceRequirements'
          - type: 'null'
        restartPolicy:
          description: '`Always` makes an init container a sidecar.'
          default: null
          anyOf:
          - type: string
          - type: 'null'
      required: []
      patternProperties:
        ? ^(\$schema|apiVersion|args|command|env|envFrom|image|imagePullPolicy|kind|lifecycle|livenessProbe|metadata|ports|readinessProbe|resizePolicy|restartPolicyRules|securityContext|startupProbe|stdin|stdinOnce|targetContainerName|terminationMessagePath|terminationMessagePolicy|tty|volumeDevices|volumeMounts|workingDir)$
        : {}
      additionalProperties: false
    HandWrittenContainerState:
      title: HandWrittenContainerState
      description: Whether a container has ended.
      type: object
      properties:
        terminated:
          description: How a container has ended. It is absent while the container
            waits or runs.
          default: null
          anyOf:
          - $ref: '#/components/schemas/HandWrittenContainerTermination'
          - type: 'null'
      required: []
    HandWrittenContainerStatistics:
      title: HandWrittenContainerStatistics
      description: One container's usage.
      type: object
      properties:
        name:
          description: That of its entry in the pod's `containers`.
          type: string
          default: ''
        memory:
          description: Its part of the pod's memory.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenMemoryStatistics'
          - type: 'null'
          default: null
        rootfs:
          description: The disk usage of its writable layer.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenFileSystemStatistics'
          - type: 'null'
          default: null
        logs:
          description: The disk usage of the output that its engine has stored.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenFileSystemStatistics'
          - type: 'null'
          default: null
      required: []
      patternProperties:
        ^(\$schema|accelerators|apiVersion|cpu|io|kind|metadata|startTime|swap|userDefinedMetrics)$: {}
      additionalProperties: false
    HandWrittenContainerStatus:
      title: HandWrittenContainerStatus
      description: What the kubelet reports about one container.
      type: object
      properties:
        name:
          description: That of its entry in the pod's spec.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
        allocatedResources:
          description: The requests that the node has granted, which differ from the
            spec during a resize.
          default: null
          anyOf:
          - type: object
            additionalProperties:
              anyOf:
              - type: integer
              - type: number
              - $ref: '#/components/schemas/Quantity'
          - type: 'null'
        resources:
          description: The resources that are in effect for the running container.
          default: null
          anyOf:
          - $ref: '#/components/schemas/HandWrittenResourceRequirements'
          - type: 'null'
        state:
          description: Whether a container has ended.
          default:
            terminated: null
          anyOf:
          - allOf:
            - $ref: '#/components/schemas/HandWrittenContainerState'
          - type: 'null'
      required: []
    HandWrittenContainerTermination:
      title: HandWrittenContainerTermination
      description: How a container has ended. It is absent while the container waits
        or runs.
      type: object
      properties:
        exitCode:
          description: 0 for success.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
          - type: 'null'
      required: []
    HandWrittenDeclaredResponder:
      title: HandWrittenDeclaredResponder
      description: A responder that a pod lists for its own eviction. The deadlines
        are an evictd extension.
      type: object
      properties:
        name:
          description: Its `{domain}/{key}`, such as `acme.io/drain`.
          type: string
          pattern: ^[^/\s]+/[^/\s]+$
        priority:
          description: From 1,000 to 100,000. Higher priorities run first.
          type: integer
        startDeadlineSeconds:
          description: The longest silence before its first report.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        heartbeatDeadlineSeconds:
          description: The longest silence between its reports.
          anyOf:
          - type: number
          - type: 'null'
          default: null
      required:
      - name
      - priority
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenExtraResources:
      title: HandWrittenExtraResources
      description: Resources that device claims add to a container or a pod.
      type: object
      properties:
        requests:
          description: What it has reserved, by resource name. A limit does not stand
            in for a missing request.
          default: {}
          anyOf:
          - type: object
            additionalProperties:
              anyOf:
              - type: integer
              - type: number
              - $ref: '#/components/schemas/Quantity'
          - type: 'null'
        limits:
          description: The most that it may use, by resource name.
          default: {}
          anyOf:
          - type: object
            additionalProperties:
              anyOf:
              - type: integer
              - type: number
              - $ref: '#/components/schemas/Quantity'
          - type: 'null'
        containerName:
          description: The container that they are added to. Empty for the whole pod.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
      required: []
    HandWrittenFileSystemStatistics:
      title: HandWrittenFileSystemStatistics
      description: Bytes and inodes of one writable layer, log, volume or file system.
      type: object
      properties:
        time:
          description: When it was measured, which can be well before the observation.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        availableBytes:
          description: The free space of the file system that it is on.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        capacityBytes:
          description: The size of the file system that it is on.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        usedBytes:
          description: The space that it occupies itself.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        inodesFree:
          description: The free inodes of the file system that it is on.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        inodes:
          description: All inodes of the file system that it is on.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        inodesUsed:
          description: The number of its own files and directories.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
      required: []
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenHostProcess:
      title: HandWrittenHostProcess
      description: The total usage of the processes of one name that run outside all
        workloads.
      type: object
      properties:
        name:
          description: Their program, as the kernel abbreviates it.
          type: string
        pid:
          description: That of the largest one.
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        count:
          description: The number of processes with this name.
          default: 1
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        memoryBytes:
          description: Their anonymous and swapped memory.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        threads:
          description: The number of PIDs that they hold together.
          default: 1
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
      required:
      - name
      - pid
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenLayout:
      title: HandWrittenLayout
      description: Which file systems are distinct, and where the container engine
        stores its data.
      type: object
      properties:
        dedicatedImageFs:
          description: '`imagefs` is not `nodefs`. Pods are then ranked by their writable
            layers for the former, and by their logs and volumes for the latter.'
          type: boolean
          default: false
        dedicatedContainerFs:
          description: '`imagefs` holds only images, and the writable layers are on
            `containerfs`.'
          type: boolean
          default: false
        error:
          description: Why the layout could not be determined, if so.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        dataDisks:
          description: The further file systems that containers write to, such as
            `disk:mnt:data` for `/mnt/data`. Each has the signals `available` and
            `inodesFree`.
          type: array
          items:
            type: string
          default: []
        layersOn:
          description: The name of the file system with the layers of images and containers,
            if it is known.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        logsOn:
          description: The name of the file system with the containers' logs, if it
            is known.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        imagefsMountPoint:
          description: The host's mount point of the engine's data root, if that is
            `imagefs` by default.
          anyOf:
          - type: string
          - type: 'null'
          default: null
      required: []
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenMemoryStatistics:
      title: HandWrittenMemoryStatistics
      description: Memory usage in bytes.
      type: object
      properties:
        time:
          description: When it was measured.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        availableBytes:
          description: What is left until its limit.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        usageBytes:
          description: Everything that is charged to it, including all file cache.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        workingSetBytes:
          description: The usage without inactive file pages, by which pods are ranked.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        rssBytes:
          description: Its anonymous memory, which helps to estimate what a stop would
            free.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        shmemBytes:
          description: Its shared memory and tmpfs files, which can outlast its processes.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        swapBytes:
          description: What it has in swap, which the other amounts exclude.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        estimated:
          description: True if the host has no memory cgroup controller, so usage
            is summed over processes.
          type: boolean
          default: false
        includesCache:
          description: True if the usage includes page cache, so stopping the workload
            may free less.
          type: boolean
          default: false
        stallPercent:
          description: The `full avg10` of the workload's own `memory.pressure`. Needs
            cgroup v2 with PSI.
          anyOf:
          - type: number
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        starvedPercent:
          description: The share of time in which it waits for I/O while it rereads
            pages that were taken from it. Unset while it does not, or if that cannot
            be measured.
          anyOf:
          - type: number
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        summedProcesses:
          description: How many processes an estimate covers. Pages that they share
            count once for each.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        hugePagesBytes:
          description: The huge pages in the usage and the working set. Unset if the
            cgroup is charged for none.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
      required: []
      patternProperties:
        ^(\$schema|apiVersion|kind|majorPageFaults|metadata|pageFaults|psi)$: {}
      additionalProperties: false
    HandWrittenObservation:
      title: HandWrittenObservation
      description: An observation that may omit `node`, `time` and the pods' UIDs,
        and may use quantities such as `400Mi`. The evaluator republishes such shorthand
        as a complete Observation.
      type: object
      properties:
        node:
          description: The same as in the topic.
          anyOf:
          - minLength: 1
            maxLength: 253
            pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
            type: string
          - type: 'null'
        time:
          description: When it was taken. Without `sequence`, it must be within 90
            minutes of evictd's clock.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
        signals:
          description: The readings by the name of the signal, each with `available`
            and `capacity`.
          type: object
          additionalProperties:
            $ref: '#/components/schemas/HandWrittenSignalReading'
        sequence:
          description: Must increase with each observation. The default is `time`
            in milliseconds.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        bootId:
          description: Changes with each boot of the node, which restarts the grace
            periods.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        uptimeSeconds:
          description: The time since that boot, by which durations are measured if
            the clock jumps.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        intervalSeconds:
          description: The longest time until the next sample. After three intervals
            without one, but at least 15 s, the observation is stale.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        layout:
          description: 'Which file systems are separate, such as `{"dedicatedImageFs":
            true}`. The default is the node''s last layout, or else one file system.'
          anyOf:
          - $ref: '#/components/schemas/HandWrittenLayout'
          - type: 'null'
          default: null
        pods:
          description: All workloads, each with `namespace` and `name`. Omit the list
            to update only the signals.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenPod'
          - type: 'null'
          default: null
        podsComplete:
          description: A workload that `pods` does not list is gone. If false, the
            list only updates the known ones.
          type: boolean
          default: true
        processes:
          description: The largest host processes. Reported only near memory or PID
            pressure.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenHostProcess'
          default: []
        trackedProcesses:
          description: The host processes that have grown most lately. If omitted,
            the last list still applies.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenTrackedProcess'
          - type: 'null'
          default: null
        oomKills:
          description: The last day's latest kernel kill of up to ten workloads, oldest
            first.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenOomKill'
          default: []
        countsOomKills:
          description: The kernel's kill counter is readable, so `oomKills` will list
            a new kill.
          type: boolean
          default: false
        workloadProcesses:
          description: The growing processes that `evictProcesses` covers. If omitted,
            the last list applies.
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenWorkloadProcess'
          - type: 'null'
          default: null
        replacements:
          description: By the UID of each process that was just evicted, whether its
            `slot` is filled.
          type: object
          additionalProperties:
            type: boolean
          default: {}
        listedUptimeSeconds:
          description: If the pods come from a listing that was requested before this
            sample, the uptime at that request. A workload that has started since
            may be missing, even with `podsComplete`.
          anyOf:
          - type: number
          - type: 'null'
          default: null
      required:
      - signals
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenOomKill:
      title: HandWrittenOomKill
      description: The kernel has killed processes of one workload or host process.
      type: object
      properties:
        pod:
          description: The victim, or null if it is unknown.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenPodReference'
          - type: 'null'
        time:
          description: Roughly when it happened.
          type: string
          format: date-time
        message:
          description: What happened, in words.
          type: string
          default: ''
        killed:
          description: The number of processes.
          default: 1
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        likely:
          description: '`pod` is inferred, not counted.'
          type: boolean
          default: false
        ended:
          description: The victim has ended. Otherwise it survived the loss of these
            processes.
          type: boolean
          default: false
        limit:
          description: Whose memory was exhausted when the kernel killed a process.
          default: unknown
          allOf:
          - $ref: '#/components/schemas/Limit'
        limitBytes:
          description: The victim's own memory limit, if that was the one reached.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        times:
          description: How often this has happened to that name, without a day's pause.
          default: 1
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        listed:
          description: The victim is a service that is opted in or protected.
          type: boolean
          default: false
        runtime:
          description: As in its pod. Empty unless it is `listed`.
          type: string
          default: ''
        runtimeId:
          description: As in its pod. Empty unless it is `listed`.
          type: string
          default: ''
        runtimeName:
          description: As in its pod. Empty unless it is `listed`.
          type: string
          default: ''
      required:
      - pod
      - time
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenPod:
      title: HandWrittenPod
      description: 'One workload: a container, a cgroup, a systemd unit or a Kubernetes
        pod.'
      type: object
      properties:
        namespace:
          description: The workload's group, such as its Compose project.
          anyOf:
          - minLength: 1
            maxLength: 253
            pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
            type: string
          - type: 'null'
        name:
          description: Unique within the namespace, and the same after a restart.
          anyOf:
          - minLength: 1
            maxLength: 253
            pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
            type: string
          - type: 'null'
        uid:
          description: Identifies the instance. A generated one lasts until the pod
            is gone or the evaluator restarts.
          anyOf:
          - pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
            type: string
          - type: 'null'
        runtime:
          description: What runs it, such as `docker` or `kubernetes`. Empty for a
            simulated workload.
          type: string
          default: ''
        runtimeId:
          description: How its runtime identifies it, such as the container's ID.
          type: string
          default: ''
        priority:
          description: A lower one is evicted earlier. The default is 0.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        critical:
          description: Exempts it from every eviction, as the kubelet does its critical
            pods.
          type: boolean
          default: false
        protected:
          description: Exempts it from every eviction, except for its own `restartAbove`.
          type: boolean
          default: false
        labelled:
          description: 'True if a valid evictd label or a `workloads` entry opts it
            in to `candidates: labelled`.'
          type: boolean
          default: false
        phase:
          description: Where a workload is in its life, as in Kubernetes. `Succeeded`
            and `Failed` are final.
          default: Running
          allOf:
          - $ref: '#/components/schemas/PodPhase'
        ready:
          description: It serves, and so counts as available in a disruption budget.
          type: boolean
          default: true
        startTime:
          description: When this instance started.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        deletionTime:
          description: Set while a Kubernetes pod is terminating.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        terminationGracePeriodSeconds:
          description: The time between SIGTERM and SIGKILL that the workload asks
            for.
          anyOf:
          - type: integer
          - type: 'null'
          default: null
        hasDefaultGracePeriod:
          description: True if its grace period is only assumed, because its engine
            has a default that it does not report.
          type: boolean
          default: false
        qosClass:
          description: '`Guaranteed`, `Burstable` or `BestEffort`. If omitted, its
            requests and limits decide.'
          anyOf:
          - type: string
          - type: 'null'
          default: null
        labels:
          description: Values of a container's labels that evictd does not read are
            hashed, as `hmac:KEY:DIGEST`.
          type: object
          additionalProperties:
            type: string
          default: {}
        annotations:
          description: Those of a Kubernetes pod. They mark a static pod, which is
            critical.
          type: object
          additionalProperties:
            type: string
          default: {}
        group:
          description: Workloads with the same one are stopped and restored together.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        dependsOn:
          description: The workloads that it needs, which stop after it and start
            before it.
          type: array
          items:
            type: string
          default: []
        restore:
          description: Whether evictd restores a stopped workload automatically.
          default: auto
          allOf:
          - $ref: '#/components/schemas/RestorePolicy'
        action:
          description: How the built-in responder evicts a workload.
          default: stop
          allOf:
          - $ref: '#/components/schemas/EvictionAction'
        managedBy:
          description: What else manages it, such as systemd or an orchestrator, if
            anything.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        schedulingGroup:
          description: Its Kubernetes pod group. No request can evict a member on
            its own.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        requests:
          description: What it has reserved, in bytes or cores by resource name. An
            entry replaces the sum of its containers.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
            - $ref: '#/components/schemas/Quantity'
          default: {}
        limits:
          description: The most that it may use, in bytes or cores by resource name.
            An entry replaces the sum of its containers.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
            - $ref: '#/components/schemas/Quantity'
          default: {}
        podResources:
          description: Kubernetes pod-level resources. If set, they replace the containers'
            requests.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenPodResources'
          - type: 'null'
          default: null
        overhead:
          description: What its runtime uses, in bytes or cores, which is added to
            its containers' requests.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
            - $ref: '#/components/schemas/Quantity'
          default: {}
        evictionResponders:
          description: The responders to run before the stop, each with `name` and
            `priority`.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenDeclaredResponder'
          default: []
        containers:
          description: The containers that run for its whole life. Their requests
            add up.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenContainer'
          default: []
        initContainers:
          description: The containers that start before the others, including sidecars.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenContainer'
          default: []
        ephemeralContainers:
          description: The containers that were added for debugging.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenContainer'
          default: []
        volumes:
          description: Its volumes, whose kinds decide which ones count as local storage.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenVolume'
          default: []
        tolerations:
          description: The taints despite which the node admits it.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenToleration'
          default: []
        stats:
          description: Its usage, as a pod entry of the kubelet's Summary API. Omitted
            if it is unknown.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenPodStatistics'
          - type: 'null'
          default: null
        protectedReason:
          description: Why the runtime protects the workload although its owner did
            not ask for protection.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        diskUsageError:
          description: Why part or all of the workload's disk usage is unknown.
          anyOf:
          - type: string
          - type: 'null'
          default: null
        runtimeName:
          description: The container's name in its engine, such as `shop-web-1`. Empty
            if unknown.
          type: string
          default: ''
        image:
          description: The image that a Docker or Podman container was created with,
            such as `redis:7`.
          type: string
          default: ''
        inferredDependencies:
          description: The entries of `dependsOn` that come only from Compose. This
            workload keeps running if one of them is evicted.
          type: array
          items:
            type: string
          default: []
        attachedTo:
          description: The entries of `dependsOn` whose network, PID or IPC namespace
            this workload uses. No setting removes them.
          type: array
          items:
            type: string
          default: []
        owner:
          description: The controller that replaces a Kubernetes pod, such as `ReplicaSet/web-5d9c`,
            if any.
          type: string
          default: ''
        restartAbove:
          description: The memory usage above which it is restarted, such as `500Mi`
            or `80%` of its limit.
          type: string
          default: ''
        kind:
          description: '`Build` or `SwarmTask` for these two kinds of workload, which
            evictd never starts again.'
          type: string
          default: ''
        aliases:
          description: Further `namespace/name`s that the configuration's patterns
            match.
          type: array
          items:
            type: string
          default: []
        lacksRestartPolicy:
          description: True if its runtime is known not to start it again after a
            crash.
          type: boolean
          default: false
        service:
          description: The name, within its namespace, of the service that it is a
            replica of. A Kubernetes pod has an `owner` instead.
          type: string
          default: ''
        replicaName:
          description: 'For the only replica of a Compose service, its name while
            there are several: `web-1`, or the name of its container under Coolify
            or Kamal.'
          type: string
          default: ''
        labelProblems:
          description: A message for each evictd label or annotation that is invalid,
            unknown or misplaced.
          type: array
          items:
            type: string
          default: []
        addresses:
          description: 'The IP address that the engine chose on each network, by network
            name: IPv4 if there is one. Static addresses are omitted.'
          type: object
          additionalProperties:
            type: string
          default: {}
        hasLogRotation:
          description: True if the engine rotates the container's log, which evictd
            then never truncates.
          type: boolean
          default: false
        evictProcesses:
          description: Its own `evictProcesses`; null leaves it to the node's setting.
            An explicit `action` or `restore` makes the default False.
          anyOf:
          - type: boolean
          - type: 'null'
          default: null
        hasHealthCheck:
          description: True if `ready` reflects a container's health check.
          type: boolean
          default: false
        nativeResponders:
          description: The names in a Kubernetes pod's `spec.evictionResponders`.
            Unless such a responder is registered on the bus, a native EvictionRequest
            reaches it instead of evictd's own chain.
          type: array
          items:
            type: string
          default: []
        staticNetworks:
          description: The networks on which it has a static address, and which `addresses`
            therefore omits.
          type: array
          items:
            type: string
          default: []
        followsCrash:
          description: True if its restart policy is known to have started this instance,
            because the previous one had ended by itself. False after an operator's
            restart or a deployment.
          type: boolean
          default: false
        unhealthy:
          description: True if its health check has failed for good, as opposed to
            not having passed yet.
          type: boolean
          default: false
        restarting:
          description: True if it has exited, and waits for its restart policy to
            start it again.
          type: boolean
          default: false
        isForegroundRun:
          description: True for a one-off `docker run`, whose `restore` is `manual`.
          type: boolean
          default: false
        similarNames:
          description: For a Kamal release, the other services whose names begin like
            those of its versions.
          type: array
          items:
            type: string
          default: []
        restartsAsCause:
          description: 'True for `protect: unless-cause`. Such a workload is also
            `protected`, and is restarted only if its `action` is `restart` and `stoppedUpstreams`
            is empty.'
          type: boolean
          default: false
        stoppedUpstreams:
          description: For a proxy with `restartsAsCause` that resolves names when
            it starts, some of the stopped services without which that start may fail.
          type: array
          items:
            type: string
          default: []
        publishesPort:
          description: True if the container publishes a port on the host.
          type: boolean
          default: false
        publishesDnsPort:
          description: True if one of its published ports is 53.
          type: boolean
          default: false
        hasOwnEntry:
          description: True if an entry under `workloads` names it without a wildcard.
          type: boolean
          default: false
        role:
          description: A container's likely role. If it is empty, evictd guesses from
            `image` and the name.
          anyOf:
          - $ref: '#/components/schemas/Role'
          - const: ''
          default: ''
        roleEvidence:
          description: What shows a container's role, unless that is `Application`.
          anyOf:
          - $ref: '#/components/schemas/Evidence'
          - const: ''
          default: ''
        product:
          description: The server that this evidence points to, such as `postgres`;
            empty if it is unknown.
          type: string
          default: ''
        resolvesNames:
          description: True for a proxy whose entry says that it looks up its upstreams'
            names while it runs.
          type: boolean
          default: false
        implicitProtection:
          description: What protects a workload although no operator has asked for
            that, so that nothing yields.
          anyOf:
          - $ref: '#/components/schemas/ImplicitProtection'
          - const: ''
          default: ''
        ignoredOptIns:
          description: The labels that would opt this unlisted container in, if they
            did not come from its image.
          type: array
          items:
            type: string
          default: []
        metadata:
          description: The identity of a Kubernetes Pod.
          allOf:
          - $ref: '#/components/schemas/HandWrittenPodMetadata'
        spec:
          description: The desired state of a Kubernetes Pod.
          allOf:
          - $ref: '#/components/schemas/HandWrittenPodSpec'
        status:
          description: What the kubelet reports about a pod. A hand-written pod without
            it is running and ready.
          default:
            phase: Pending
            startTime: null
            qosClass: null
            conditions: []
            containerStatuses: []
            initContainerStatuses: []
            allocatedResources: {}
            extraNodeAllocatableResources: []
          allOf:
          - $ref: '#/components/schemas/HandWrittenPodStatus'
        priorityClassName:
          description: '`system-node-critical` or `system-cluster-critical` makes
            it critical.'
          type:
          - string
          - 'null'
      required: []
      if:
        properties:
          metadata:
            type: object
            properties:
              name:
                type: string
            required:
            - name
        required:
        - metadata
      else:
        properties:
          name:
            type: string
        required:
        - name
        if:
          anyOf:
          - required:
            - metadata
          - required:
            - spec
          - required:
            - status
        else:
          properties:
            namespace:
              type: string
          required:
          - namespace
      patternProperties:
        ? ^(\$schema|apiVersion|clusterName|creationTimestamp|deletionGracePeriodSeconds|finalizers|generateName|generation|managedFields|ownerReferences|podRef|resourceVersion|selfLink)$
        : {}
      additionalProperties: false
    HandWrittenPodCondition:
      title: HandWrittenPodCondition
      description: A condition of a Kubernetes Pod.
      type: object
      properties:
        type:
          description: evictd reads `Ready` and `PodResizePending`.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
        status:
          description: The condition holds only if this is `True`.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
      required: []
    HandWrittenPodMetadata:
      title: HandWrittenPodMetadata
      description: The identity of a Kubernetes Pod.
      type: object
      properties:
        name:
          description: Unique within the namespace.
          anyOf:
          - type: string
          - type: 'null'
        uid:
          description: Identifies the instance. If a hand-written pod omits it, one
            is generated.
          anyOf:
          - type: string
          - type: 'null'
        namespace:
          description: The workload's group.
          default: default
          anyOf:
          - type: string
          - type: 'null'
        labels:
          description: The values that the selectors of responders and budgets match.
          default: {}
          anyOf:
          - type: object
            additionalProperties:
              type: string
          - type: 'null'
        annotations:
          description: They mark a static pod, which is critical.
          default: {}
          anyOf:
          - type: object
            additionalProperties:
              type: string
          - type: 'null'
        ownerReferences:
          description: Only the one that is its `controller` counts.
          default: []
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenPodOwner'
          - type: 'null'
        deletionTimestamp:
          description: Set while the pod is terminating.
          default: null
          anyOf:
          - type: string
          - type: 'null'
        deletionGracePeriodSeconds:
          description: The time that its deletion has left it to exit.
          default: 0
          anyOf:
          - type: integer
          - type: 'null'
      required: []
      patternProperties:
        ? ^(\$schema|apiVersion|clusterName|creationTimestamp|finalizers|generateName|generation|kind|managedFields|metadata|resourceVersion|selfLink)$
        : {}
      additionalProperties: false
    HandWrittenPodOwner:
      title: HandWrittenPodOwner
      description: An object that owns a pod.
      type: object
      properties:
        kind:
          description: Its type, such as `ReplicaSet`.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
        controller:
          description: It manages the pod, and so becomes the workload's `owner`.
          default: false
          anyOf:
          - type: boolean
          - type: 'null'
        name:
          description: Its name in the pod's namespace.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
      required: []
    HandWrittenPodReference:
      title: HandWrittenPodReference
      description: Identifies one workload instance.
      type: object
      properties:
        namespace:
          description: The workload's group, such as its Compose project.
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        name:
          description: Unique within the namespace, and the same after a restart.
            History is tracked by it.
          minLength: 1
          maxLength: 253
          pattern: ^[^$/+#\s\u0000-\u001f\u007f-\u009f][^/+#\s\u0000-\u001f\u007f-\u009f]*$
          type: string
        uid:
          description: A UUID that differs for each run of the workload, and that
            every action checks. It is `unattributed` for `host/unattributed`, which
            stands for growth that no workload explains.
          type: string
      required:
      - namespace
      - name
      - uid
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenPodResources:
      title: HandWrittenPodResources
      description: Kubernetes pod-level resources. If set, they replace the containers'
        requests.
      type: object
      properties:
        requests:
          description: What the whole pod has reserved, in bytes or cores by resource
            name.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
            - $ref: '#/components/schemas/Quantity'
          default: {}
        limits:
          description: The most that the whole pod may use, in bytes or cores by resource
            name.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
            - $ref: '#/components/schemas/Quantity'
          default: {}
      required: []
      patternProperties:
        ^(\$schema|apiVersion|claims|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenPodSpec:
      title: HandWrittenPodSpec
      description: The desired state of a Kubernetes Pod.
      type: object
      properties:
        nodeName:
          description: Empty until the pod is scheduled. An observation's node is
            that of its topic.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
        priority:
          description: A lower one is evicted earlier. A priority class or an `evictd.priority`
            label wins.
          default: null
          anyOf:
          - type: integer
          - type: 'null'
        terminationGracePeriodSeconds:
          description: The time between SIGTERM and SIGKILL that the pod asks for.
          default: null
          anyOf:
          - type: integer
          - type: 'null'
        containers:
          description: The containers that run for its whole life. Their requests
            add up.
          default: []
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenContainerSpec'
          - type: 'null'
        initContainers:
          description: The containers that start before the others, including sidecars.
          default: []
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenContainerSpec'
          - type: 'null'
        resources:
          description: The pod-level resources, which replace those of its containers.
          default: null
          anyOf:
          - $ref: '#/components/schemas/HandWrittenResourceRequirements'
          - type: 'null'
        overhead:
          description: What its runtime uses, which is added to its containers' requests.
          default: {}
          anyOf:
          - type: object
            additionalProperties:
              anyOf:
              - type: integer
              - type: number
              - $ref: '#/components/schemas/Quantity'
          - type: 'null'
        volumes:
          description: Each has a `name` and one source, such as `emptyDir`.
          default: []
          anyOf:
          - type: array
            items:
              type: object
          - type: 'null'
        evictionResponders:
          description: The responders to run before the stop.
          default: []
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenDeclaredResponder'
          - type: 'null'
        schedulingGroup:
          description: The pods with which a pod is scheduled. No request can evict
            a member on its own.
          default: null
          anyOf:
          - $ref: '#/components/schemas/HandWrittenSchedulingGroup'
          - type: 'null'
      required: []
      patternProperties:
        ? ^(\$schema|activeDeadlineSeconds|affinity|apiVersion|automountServiceAccountToken|dnsConfig|dnsPolicy|enableServiceLinks|ephemeralContainers|hostAliases|hostIPC|hostNetwork|hostPID|hostUsers|hostname|hostnameOverride|imagePullSecrets|kind|metadata|nodeSelector|os|preemptionPolicy|priorityClassName|readinessGates|resourceClaims|restartPolicy|runtimeClassName|schedulerName|schedulingGates|securityContext|serviceAccount|serviceAccountName|setHostnameAsFQDN|shareProcessNamespace|subdomain|tolerations|topologySpreadConstraints|workloadRef)$
        : {}
      additionalProperties: false
    HandWrittenPodStatistics:
      title: HandWrittenPodStatistics
      description: 'A pod''s resource usage: an entry of `pods` in the kubelet Summary
        API, without `podRef`.'
      type: object
      properties:
        memory:
          description: The total of its containers, which ranks it under memory pressure.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenMemoryStatistics'
          - type: 'null'
          default: null
        process_stats:
          description: Its PIDs, which rank it under PID pressure.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenProcessStatistics'
          - type: 'null'
          default: null
        containers:
          description: Each container's usage. Layers and logs count under disk pressure.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenContainerStatistics'
          default: []
        volume:
          description: Each volume's usage. Local ones count under disk pressure.
          type: array
          items:
            $ref: '#/components/schemas/HandWrittenVolumeStatistics'
          default: []
        ephemeral-storage:
          description: The total of its layers, logs and local volumes, to which its
            storage limit applies.
          anyOf:
          - $ref: '#/components/schemas/HandWrittenFileSystemStatistics'
          - type: 'null'
          default: null
        writtenBytes:
          description: A counter of the pod's own writes to any file, as estimated
            at its last disk usage scan.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        swapLimitBytes:
          description: The most swap that the pod can hold, given its cgroup's settings
            and the host's free swap. Measured for a pod with `restartAbove` and a
            memory limit. If unset, it can swap no further.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        polls:
          description: For a pod with `restartAbove`, the uptime and its usage in
            bytes at up to three polls since the previous observation. They show when
            a sudden growth began.
          type: array
          items:
            type: array
            minItems: 2
            maxItems: 2
            prefixItems:
            - anyOf:
              - type: number
              - $ref: '#/components/schemas/Quantity'
            - anyOf:
              - type: integer
              - $ref: '#/components/schemas/Quantity'
          default: []
      required: []
      patternProperties:
        ^(\$schema|apiVersion|cpu|io|kind|metadata|network|podRef|startTime|swap)$: {}
      additionalProperties: false
    HandWrittenPodStatus:
      title: HandWrittenPodStatus
      description: What the kubelet reports about a pod. A hand-written pod without
        it is running and ready.
      type: object
      properties:
        phase:
          description: Becomes the workload's `phase`. For a hand-written pod, the
            default is `Running`.
          default: Pending
          anyOf:
          - type: string
          - type: 'null'
        startTime:
          description: When the kubelet accepted the pod.
          default: null
          anyOf:
          - type: string
          - type: 'null'
        qosClass:
          description: '`Guaranteed`, `Burstable` or `BestEffort`. If omitted, its
            requests and limits decide.'
          default: null
          anyOf:
          - type: string
          - type: 'null'
        conditions:
          description: They tell whether it is ready, and whether a resize is pending.
          default: []
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenPodCondition'
          - type: 'null'
        containerStatuses:
          description: One entry for each of the spec's `containers`.
          default: []
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenContainerStatus'
          - type: 'null'
        initContainerStatuses:
          description: One entry for each of the spec's `initContainers`.
          default: []
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenContainerStatus'
          - type: 'null'
        allocatedResources:
          description: The pod-level requests that the node has granted, including
            the overhead.
          default: {}
          anyOf:
          - type: object
            additionalProperties:
              anyOf:
              - type: integer
              - type: number
              - $ref: '#/components/schemas/Quantity'
          - type: 'null'
        extraNodeAllocatableResources:
          description: What its device claims add to its requests and limits.
          default: []
          anyOf:
          - type: array
            items:
              $ref: '#/components/schemas/HandWrittenExtraResources'
          - type: 'null'
      required: []
      patternProperties:
        ? ^(\$schema|apiVersion|ephemeralContainerStatuses|extendedResourceClaimStatus|hostIP|hostIPs|kind|message|metadata|nominatedNodeName|observedGeneration|podIP|podIPs|reason|resize|resourceClaimStatuses|resources)$
        : {}
      additionalProperties: false
    HandWrittenProcessSlot:
      title: HandWrittenProcessSlot
      description: A long-lived process. A later child of its parent with the same
        `executable` replaces it.
      type: object
      properties:
        pid:
          description: Its ID on the host.
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        parentPid:
          description: The ID on the host of the process that would replace it.
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        executable:
          description: Identifies the program that it runs.
          type: string
        name:
          description: Its program, as the kernel abbreviates it.
          type: string
          default: ''
        intactPoolSize:
          description: It needs no successor while its parent has this many children
            with its `name`, unless this is 0.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
      required:
      - pid
      - parentPid
      - executable
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenProcessStatistics:
      title: HandWrittenProcessStatistics
      description: A pod's process count. The fields are in snake case, as in the
        kubelet Summary API.
      type: object
      properties:
        process_count:
          description: The number of its PIDs, which includes threads.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        reached_limit:
          description: The pod's own PID limit, while that keeps it from starting
            processes.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
      required: []
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenResourceRequirements:
      title: HandWrittenResourceRequirements
      description: The resources of a container or a whole pod.
      type: object
      properties:
        requests:
          description: What it has reserved, by resource name. A limit does not stand
            in for a missing request.
          default: {}
          anyOf:
          - type: object
            additionalProperties:
              anyOf:
              - type: integer
              - type: number
              - $ref: '#/components/schemas/Quantity'
          - type: 'null'
        limits:
          description: The most that it may use, by resource name.
          default: {}
          anyOf:
          - type: object
            additionalProperties:
              anyOf:
              - type: integer
              - type: number
              - $ref: '#/components/schemas/Quantity'
          - type: 'null'
      required: []
      patternProperties:
        ^(\$schema|apiVersion|claims|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenSchedulingGroup:
      title: HandWrittenSchedulingGroup
      description: The pods with which a pod is scheduled. No request can evict a
        member on its own.
      type: object
      properties:
        podGroupName:
          description: The name of the PodGroup in the pod's namespace.
          default: ''
          anyOf:
          - type: string
          - type: 'null'
      required: []
    HandWrittenSignalReading:
      title: HandWrittenSignalReading
      description: The value of one eviction signal.
      type: object
      properties:
        available:
          description: What is left, in the signal's unit. Thresholds are compared
            with it.
          anyOf:
          - type: integer
          - type: number
          - $ref: '#/components/schemas/Quantity'
        capacity:
          description: The total, to which a threshold's percentage refers.
          anyOf:
          - type: integer
          - type: number
          - $ref: '#/components/schemas/Quantity'
        time:
          description: When it was measured. The default is the observation's time.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        views:
          description: Alternative calculations of `available` by name, from which
            the profile selects one.
          type: object
          additionalProperties:
            anyOf:
            - type: integer
            - type: number
            - $ref: '#/components/schemas/Quantity'
          default: {}
        stallSeconds:
          description: For a PSI signal, the kernel's cumulative stall time, which
            does not lag like the average.
          anyOf:
          - type: number
          - type: 'null'
          default: null
        timeUnknown:
          description: The source gave no timestamp, so `time` does not apply. As
            in the kubelet, both this reading and the next count as new statistics.
          type: boolean
          default: false
        reclaimable:
          description: On a demo node, what deleting dead containers and unused images
            would free. If it is set, that reclaim is simulated before an eviction.
            Real hosts ignore it.
          anyOf:
          - type: integer
          - type: number
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
      required:
      - available
      - capacity
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenToleration:
      title: HandWrittenToleration
      description: A Kubernetes toleration. It affects only pod admission under node
        pressure.
      type: object
      properties:
        key:
          description: The taint, such as `node.kubernetes.io/memory-pressure`. Empty
            for all taints.
          type: string
          default: ''
        operator:
          description: '`Exists` for any value of the taint, or `Equal`, which is
            the default.'
          type: string
          default: ''
        value:
          description: What `Equal` compares the taint's value with.
          type: string
          default: ''
        effect:
          description: The taint's effect, such as `NoSchedule`. Empty for all effects.
          type: string
          default: ''
      required: []
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata|tolerationSeconds)$: {}
      additionalProperties: false
    HandWrittenTrackedProcess:
      title: HandWrittenTrackedProcess
      description: One process outside all workloads, whose growth is measured like
        a workload's.
      type: object
      properties:
        name:
          description: Its program, as the kernel abbreviates it.
          type: string
        pid:
          description: Its ID on the host.
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        uid:
          description: Differs for a later process with the same PID.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        startTime:
          description: When the process started, if that is known.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        memoryBytes:
          description: Its anonymous and swapped memory.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        unit:
          description: Its systemd service, if it has one.
          type: string
          default: ''
        oomScoreAdj:
          description: Its bias for the kernel's OOM killer, from -1000 (never killed)
            to 1000.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
      required:
      - name
      - pid
      - uid
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    HandWrittenVolume:
      title: HandWrittenVolume
      description: A volume in a pod's spec.
      type: object
      properties:
        name:
          description: Unique within the pod, and the same as in its statistics.
          type: string
          default: ''
        kind:
          description: The Kubernetes volume source, such as `emptyDir`.
          type: string
          default: ''
        medium:
          description: '`Memory` for an `emptyDir` that uses no disk.'
          type: string
          default: ''
        sizeLimit:
          description: The bytes in an `emptyDir` above which the pod is evicted.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
      required: []
      patternProperties:
        ^(\$schema|apiVersion|metadata)$: {}
      additionalProperties:
        type: object
    HandWrittenVolumeStatistics:
      title: HandWrittenVolumeStatistics
      description: The usage of one volume, as in the `volume` list of the kubelet
        Summary API.
      type: object
      properties:
        name:
          description: That of its entry in the pod's `volumes`.
          type: string
          default: ''
        usedBytes:
          description: The space that its files occupy.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        inodesUsed:
          description: The number of its files and directories.
          anyOf:
          - type: integer
          - type: 'null'
          - $ref: '#/components/schemas/Quantity'
          default: null
        time:
          description: When it was measured, which can be well before the observation.
          anyOf:
          - type: string
            format: date-time
          - type: 'null'
          default: null
        fileSystem:
          description: '`nodefs`, `imagefs`, `containerfs` or a data disk. Local volumes
            default to nodefs.'
          anyOf:
          - type: string
          - type: 'null'
          default: null
        shared:
          description: True if others can write to it too. Growth then counts up to
            the pod's `writtenBytes`.
          type: boolean
          default: false
        deleted:
          description: True if this is no volume, but the space held by deleted files
            that the pod has open.
          type: boolean
          default: false
        infrequent:
          description: True if it is too large to measure in every scan, and repeated
            with its `time` in between.
          type: boolean
          default: false
      required: []
      patternProperties:
        ^(\$schema|apiVersion|availableBytes|capacityBytes|inodes|inodesFree|kind|metadata|pvcRef|volumeHealthStats)$: {}
      additionalProperties: false
    HandWrittenWorkloadProcess:
      title: HandWrittenWorkloadProcess
      description: A replaceable process that has grown more than the others in its
        workload.
      type: object
      properties:
        workloadUid:
          description: The `uid` of the pod that it runs in.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        name:
          description: Its program, without arguments.
          type: string
        pid:
          description: Its ID on the host.
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        uid:
          description: Differs for a later process with the same PID.
          pattern: ^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$
          type: string
        parentPid:
          description: The ID of its parent on the host.
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        role:
          description: What a process is to its server.
          allOf:
          - $ref: '#/components/schemas/ProcessRole'
        beforeBytes:
          description: Its anonymous and swapped memory before the growth.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        memoryBytes:
          description: Its anonymous and swapped memory now. For a backend, this includes
            the growth of its query's parallel workers.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        poolGrowthBytes:
          description: Its growth plus that of the processes like it. This is 0 for
            a process that is only listed to show that it still runs.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        workloadBeforeBytes:
          description: The whole workload's memory before the growth.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
        workloadPerSecond:
          description: The whole workload's present growth rate, in bytes.
          default: 0
          anyOf:
          - type: number
          - $ref: '#/components/schemas/Quantity'
        slot:
          description: 'The process that must keep running or be replaced: this one,
            or a helper''s worker.'
          anyOf:
          - $ref: '#/components/schemas/HandWrittenProcessSlot'
          - type: 'null'
          default: null
        poolSizeBefore:
          description: How many processes like it there were before the growth; 0
            if unknown.
          default: 0
          anyOf:
          - type: integer
          - $ref: '#/components/schemas/Quantity'
      required:
      - workloadUid
      - name
      - pid
      - uid
      - parentPid
      - role
      patternProperties:
        ^(\$schema|apiVersion|kind|metadata)$: {}
      additionalProperties: false
    Quantity:
      title: Quantity
      description: An amount in the notation of Kubernetes, such as `400Mi`, `2G`
        or `500m`.
      type: string
      pattern: ^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
