//! Maps the state and the changes of queues and rule chains to `base/stored-types/proto/mnode.proto`.

use stored_types::pb::mnode as pb;
use stored_types::{message, oneof};

use crate::state::rules::{QueueChange, RootChain, RuleChange, Rules};

message!(Rules = pb::Rules { catalog, dropped_groups, closed_until_ms });
message!(RootChain = pb::RootChain { queue, chain });
oneof!(RuleChange = pb::RuleChange in rule_change {
    CreateQueue { id, name, settings, if_not_exists },
    AlterQueue { id, change },
    SaveChains { chains, root },
    DropChain { id },
});
oneof!(QueueChange = pb::QueueChange in queue_change {
    Set { old, new },
    Bind { binding, start },
    Unbind(value),
    Skip(value),
    AttachLog {},
    Close { until_ms },
    Drop {},
});
