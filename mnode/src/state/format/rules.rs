//! Maps the state and the changes of queues and rule chains to `base/formats/proto/mnode.proto`.

use formats::pb::mnode as pb;
use formats::{message, oneof};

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
