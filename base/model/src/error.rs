//! The one table of error codes, and the error that carries one to the user.
//!
//! Numbers are those of TDengine where it has one (its clients test them), else from `0x6F00` upwards. A number is
//! never reused.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{DnodeId, truncate};

/// Longest list of names in an error. Errors travel in gRPC trailers, which many clients limit to 8 KiB.
const NAMES_BYTES_MAX: usize = 4_096;
/// Longest message, with everything that was appended to it.
const MESSAGE_BYTES_MAX: usize = truncate::TEXT_BYTES_MAX + NAMES_BYTES_MAX;

/// The category of an error, which tells the caller how to react.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// Correct the statement, value or option.
    Invalid,
    /// The object does not exist.
    NotFound,
    /// The object already exists.
    Exists,
    /// Authentication failed or a privilege is missing.
    Denied,
    /// The object is in use: release it or retry.
    Busy,
    /// The service is temporarily unavailable: retry.
    Unavailable,
    /// A configured or built-in limit is reached.
    Limit,
    /// The consumer's own state forbids the call.
    State,
    /// Stored data is damaged or from another version: an operator must intervene.
    Damaged,
    /// The feature is not implemented.
    Unsupported,
    /// An internal error, which indicates a bug in Tidemark.
    Internal,
}

macro_rules! codes {
    ($($name:ident = $number:literal, $kind:ident, $retry:literal, $message:literal, $help:literal;)+) => {
        /// An error code; the number is the low 16 bits of TDengine's wire value.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Code { $(#[doc = $message] $name),+ }

        impl Code {
            /// Every code.
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            /// The number.
            #[must_use]
            pub const fn number(self) -> u16 {
                match self { $(Self::$name => $number),+ }
            }

            /// The category.
            #[must_use]
            pub const fn kind(self) -> ErrorKind {
                match self { $(Self::$name => ErrorKind::$kind),+ }
            }

            /// Whether the same request may succeed later.
            #[must_use]
            pub const fn may_retry(self) -> bool {
                match self { $(Self::$name => $retry),+ }
            }

            /// The fixed message. Clients match on it, so it keeps TDengine's wording.
            #[must_use]
            pub const fn message(self) -> &'static str {
                match self { $(Self::$name => $message),+ }
            }

            /// The default one-line hint; may be empty.
            #[must_use]
            pub const fn help(self) -> &'static str {
                match self { $(Self::$name => $help),+ }
            }
        }
    };
}

codes! {
    // connection and service
    Unreachable = 0x000B, Unavailable, true, "Unable to establish connection", "check the address and that the server is running";
    NotSupported = 0x0100, Unsupported, false, "Operation not supported", "see `tidemark manual sql/unsupported` for what is missing";
    OutOfMemory = 0x0102, Unavailable, true, "Out of Memory", "narrow the query, or raise query_memory_bytes in the configuration";
    OutOfRange = 0x0112, Invalid, false, "Out of range", "";
    InvalidParameters = 0x0118, Invalid, false, "Invalid parameters", "";
    InvalidJson = 0x011B, Invalid, false, "Invalid JSON format", "`tidemark manual line-protocol` describes OpenTSDB points";
    InvalidTimestamp = 0x0127, Invalid, false, "Invalid timestamp format",
        "use 'YYYY-MM-DD HH:MM:SS.fff' or an epoch time in the database's precision";
    NoDiskSpace = 0x012B, Unavailable, true, "No disk space", "free space on the data directory's file system, then try again";
    ShuttingDown = 0x0131, Unavailable, true, "Database is closing down", "reconnect after the server restarts";
    DecimalOverflow = 0x013D, Invalid, false, "Decimal value overflow", "DECIMAL(p,s) holds p - s digits before the point";
    DivisionByZero = 0x013E, Invalid, false, "Division by zero error", "divide by NULLIF(divisor, 0) to get NULL instead";
    InvalidOperation = 0x0200, Invalid, false, "Invalid operation", "";
    InvalidUserName = 0x0207, Invalid, false, "Invalid user name", "";
    DatabaseNameTooLong = 0x0209, Invalid, false, "Database name too long", "at most 64 bytes";
    TableNameTooLong = 0x020A, Invalid, false, "Table name too long", "at most 512 bytes";
    Terminated = 0x020F, State, false, "Query terminated", "";
    InsertSyntax = 0x0216, Invalid, false, "syntax error", "";
    SqlTooLong = 0x0219, Limit, false, "SQL statement too long", "send smaller batches, use the columnar writer, or raise the setting maxSQLLength";
    InvalidColumnLength = 0x021F, Invalid, false, "Invalid column length", "";
    InvalidJsonType = 0x0222, Invalid, false, "Invalid JSON data type",
        "use a type that suits the value: bool, tinyint, smallint, int, bigint, float, double, binary, varbinary or nchar";
    ValueOutOfRange = 0x0224, Invalid, false, "Value out of range", "use a type that holds the value";
    InvalidEncoding = 0x0231, Invalid, false, "Invalid encode", "";
    InvalidCompression = 0x0233, Invalid, false, "Invalid compress", "";
    // users
    NoPrivilege = 0x0303, Denied, false, "Insufficient privilege for operation", "ask root to grant the privilege";
    InvalidGrant = 0x6F90, Invalid, false, "invalid grant", "`tidemark manual security` describes grants on tables";
    GrantConflict = 0x6F91, State, false, "a grant on tables cannot be combined with a privilege on their database", "revoke one of them first";
    GrantLimit = 0x6F92, Limit, false, "limit of grants on tables reached", "`tidemark manual security` lists the limits";
    UserDisabled = 0x0315, Denied, false, "User is disabled", "ask root for ALTER USER .. ENABLE 1";
    VgroupNotExist = 0x0332, NotFound, false, "Vgroup does not exist", "";
    UserExists = 0x0350, Exists, false, "User already exists", "";
    UserNotExist = 0x0351, NotFound, false, "Invalid user", "SHOW USERS lists them";
    InvalidPasswordFormat = 0x0353, Invalid, false, "Invalid password format",
        "use 8 to 255 characters from at least three classes: upper case, lower case, digits, symbols";
    AuthFailure = 0x0357, Denied, false, "Authentication failure", "check user and password";
    TokenExists = 0x6F20, Exists, false, "Token already exists", "choose another name, or DROP TOKEN first";
    TokenNotExist = 0x6F21, NotFound, false, "Token does not exist", "SHOW TOKENS lists them";
    // catalogue
    StableExists = 0x0360, Exists, false, "STable already exists", "use IF NOT EXISTS or another name";
    StableNotExist = 0x0362, NotFound, false, "STable not exist", "SHOW STABLES lists them";
    TagExists = 0x0369, Exists, false, "Tag already exists", "";
    TagNotExist = 0x036A, NotFound, false, "Tag does not exist", "DESCRIBE lists them";
    ColumnExists = 0x036B, Exists, false, "Column already exists", "";
    ColumnNotExist = 0x036C, NotFound, false, "Column does not exist", "DESCRIBE lists them";
    FunctionNotExist = 0x0374, NotFound, false, "Func not exists",
        "`tidemark manual sql/functions` and `tidemark manual sql/aggregates` list the functions";
    DatabaseExists = 0x0381, Exists, false, "Database already exists", "use IF NOT EXISTS or another name";
    InvalidDatabaseOptions = 0x0382, Invalid, false, "Invalid database options", "";
    DatabaseDropping = 0x0386, Busy, true, "Database in dropping status", "another session is dropping it; wait for that to finish";
    DatabaseNotExist = 0x0388, NotFound, false, "Database not exist", "SHOW DATABASES lists them";
    OptionsNotChanged = 0x038A, Invalid, false, "Database options not changed", "";
    WalRetentionZero = 0x038C, Invalid, false, "WAL retention period is zero",
        "set WAL_RETENTION_PERIOD above 0 with ALTER DATABASE";
    PrimaryTimestampDrop = 0x03C2, Invalid, false, "Primary timestamp column cannot be dropped",
        "drop the table instead";
    SingleStableMode = 0x03C5, Limit, false, "Database is single stable mode",
        "a database with SINGLE_STABLE 1 holds one super table: use another database";
    Conflict = 0x03D3, Busy, true, "Conflict transaction not completed", "try again";
    // views
    ViewExists = 0x04A0, Exists, false, "View already exists", "use CREATE OR REPLACE VIEW or another name";
    ViewNotExist = 0x04A1, NotFound, false, "View does not exist", "SHOW VIEWS lists them";
    InvalidView = 0x266C, Invalid, false, "Invalid view query", "";
    ViewNameConflict = 0x266E, Exists, false, "View name conflicts with a table", "a view and a table cannot share a name: choose another";
    ViewLimit = 0x6F40, Limit, false, "view limit reached", "`tidemark manual sql/views` lists the limits";
    NotATable = 0x6F41, Invalid, false, "a view cannot be used as a table here",
        "use the table that the view reads; change a view with CREATE OR REPLACE VIEW or DROP VIEW";
    // backups
    BackupExpired = 0x6F70, State, false, "the server has released the snapshots of the backup", "run the backup again";
    BackupLimit = 0x6F71, Busy, false, "too many backups are running", "wait for one to finish";
    TimeNotCovered = 0x6F72, Invalid, false, "the backups do not cover this time",
        "if the time is after the last backup, take another backup first; otherwise choose a covered time, or omit --until";
    BackupDamaged = 0x6F78, Damaged, false, "the backup is damaged",
        "tidemark backup DEST --verify lists the damage, and tidemark restore --backup ID chooses an intact backup";
    BackupDestination = 0x6F79, Invalid, false, "invalid backup destination", "use a directory or s3://BUCKET/PREFIX";
    BackupNotFound = 0x6F7A, NotFound, false, "no backup found", "tidemark backup DEST --list shows the completed backups";
    BackupLocked = 0x6F7B, Busy, true, "the destination is in use", "try again when the other command has finished";
    RestoreTarget = 0x6F7C, Exists, false, "cannot restore into this directory", "choose a --data-dir that does not exist yet";
    // topics and consumers
    TopicExists = 0x03E0, Exists, false, "Topic already exists", "use IF NOT EXISTS or another name";
    TopicNotExist = 0x03E1, NotFound, false, "Topic not exist", "SHOW TOPICS lists them";
    TopicQueryInvalid = 0x03E4, Invalid, false, "Topic with invalid query", "";
    TopicOptionInvalid = 0x03E5, Invalid, false, "Topic with invalid option", "";
    ConsumerNotExist = 0x03E6, State, false, "Consumer not exist", "subscribe again";
    GroupNotExist = 0x03E8, NotFound, false, "Subcribe not exist", "SHOW SUBSCRIPTIONS lists the groups";
    ConsumerNotReady = 0x03EA, Busy, true, "Consumer not ready", "a rebalance is in progress: try again";
    TopicInUse = 0x03EB, Busy, false, "Topic subscribed cannot be dropped", "close its consumers or use FORCE";
    GroupInUse = 0x03EC, Busy, false, "Consumer group being used by some consumer", "close its consumers or use FORCE";
    TopicMustDrop = 0x03ED, Busy, false, "Topic must be dropped first", "DROP TOPIC first";
    SubscribeOptionInvalid = 0x03EE, Invalid, false, "Invalid subscribe option", "";
    TopicRebalancing = 0x03EF, Busy, true, "Topic being rebalanced", "try again";
    // streams
    StreamExists = 0x03F0, Exists, false, "Stream already exists", "use IF NOT EXISTS or another name";
    StreamNotExist = 0x03F1, NotFound, false, "Stream not exist", "SHOW STREAMS lists them";
    StreamOptionInvalid = 0x03F2, Invalid, false, "Invalid stream option", "`tidemark manual create-stream` describes the options";
    StreamMustDrop = 0x03F3, Busy, false, "Stream must be dropped first", "DROP STREAM first";
    TooManyStreams = 0x03F6, Limit, false, "Too many streams", "drop a stream first";
    StreamTargetInvalid = 0x03F7, Invalid, false, "Invalid stream target", "`tidemark manual create-stream` describes the target table";
    InvalidStreamQuery = 0x6F52, Invalid, false, "Invalid stream query", "`tidemark manual create-stream` describes what a stream can compute";
    StreamStopped = 0x6F5E, State, false, "the stream cannot catch up", "SHOW STREAMS shows its status and last error";
    StreamCycle = 0x6F50, Invalid, false, "streams would form a cycle", "write to a table that does not feed the source";
    // shards
    InvalidVgroup = 0x0503, Unavailable, true, "Vnode is closed or removed", "";
    NoWritePermission = 0x0512, Denied, false, "No write permission", "";
    TableActionInvalid = 0x0524, Invalid, false, "Invalid table action", "";
    TableColumnExists = 0x0525, Exists, false, "Column already exists", "";
    TableColumnNotExist = 0x0526, NotFound, false, "Column does not exist", "DESCRIBE lists them";
    TableExists = 0x0603, Exists, false, "Table already exists", "use IF NOT EXISTS or another name";
    TimestampOutOfRange = 0x060B, Invalid, false, "Timestamp data out of range",
        "use a timestamp within KEEP and no later than the year 2970 (2262 with ns precision)";
    OtherStable = 0x061D, Invalid, false, "Table already exists in other super tables", "";
    NoCommittedOffset = 0x0A0D, State, false, "TQ no committed offset", "commit first, or use earliest or latest";
    // SQL
    Syntax = 0x2600, Invalid, false, "syntax error", "";
    IncompleteSql = 0x2601, Invalid, false, "Incomplete SQL statement", "";
    InvalidColumn = 0x2602, NotFound, false, "Invalid column name", "DESCRIBE lists the columns";
    TableNotExist = 0x2603, NotFound, false, "Table does not exist", "SHOW TABLES lists them";
    AmbiguousColumn = 0x2604, Invalid, false, "Column ambiguously defined", "qualify it as table.column";
    WrongValueType = 0x2605, Invalid, false, "Invalid value type", "";
    NoAggregation = 0x2608, Invalid, false, "There mustn't be aggregation",
        "put the condition into HAVING, or aggregate in a subquery";
    OrderByPosition = 0x2609, Invalid, false, "ORDER BY item must be the number of a SELECT-list expression",
        "use a position in the SELECT list, starting at 1";
    NotGroupBy = 0x260A, Invalid, false, "Not a GROUP BY expression",
        "add the column to GROUP BY or PARTITION BY, or put it into an aggregate such as LAST(column)";
    NotSelected = 0x260B, Invalid, false, "Not SELECTed expression",
        "with DISTINCT or UNION, ORDER BY can use only selected expressions";
    NotSingleGroup = 0x260C, Invalid, false, "Not a single-group group function",
        "put the column into an aggregate such as LAST(column), or add GROUP BY column";
    TagsNotMatched = 0x260D, Invalid, false, "Tags number not matched",
        "give as many values as tags; DESCRIBE lists the tags";
    InvalidTag = 0x260E, NotFound, false, "Invalid tag name", "DESCRIBE lists the tags";
    NameOrPasswordTooLong = 0x2610, Invalid, false, "Name or password too long", "";
    PasswordTooShort = 0x2611, Invalid, false, "Password too short or empty", "";
    IntervalTooSmall = 0x2615, Invalid, false, "Interval cannot be less than 1 tick", "";
    DatabaseNotSpecified = 0x2616, Invalid, false, "Database not specified", "USE a database or write db.table";
    InvalidIdentifier = 0x2617, Invalid, false, "Invalid identifier name", "";
    OtherDatabase = 0x2618, Invalid, false, "Corresponding super table not in this db",
        "create the child table in the database of its super table";
    InvalidDatabaseOption = 0x2619, Invalid, false, "Invalid option", "";
    InvalidTableOption = 0x261A, Invalid, false, "Invalid table option", "";
    GroupByWithWindow = 0x2624, Invalid, false, "GROUP BY and WINDOW-clause can't be used together", "use PARTITION BY";
    NestedAggregates = 0x2627, Invalid, false, "Aggregate functions do not support nesting",
        "compute the inner one in a subquery";
    StateWindowType = 0x2628, Invalid, false, "Only support STATE_WINDOW on integer/bool/varchar column", "";
    StateWindowTag = 0x2629, Invalid, false, "Not support STATE_WINDOW on tag column", "";
    SessionGap = 0x262B, Invalid, false, "SESSION gap should be fixed time window, and greater than 0", "";
    SessionColumn = 0x262C, Invalid, false, "Only support SESSION on primary timestamp column", "";
    OffsetNegative = 0x262D, Invalid, false, "Interval offset cannot be negative", "";
    OffsetUnit = 0x262E, Invalid, false, "Cannot use 'year' as offset when interval is 'month'", "";
    OffsetTooLarge = 0x262F, Invalid, false, "Interval offset should be shorter than interval", "";
    SlidingCalendar = 0x2630, Invalid, false, "Does not support sliding when interval is natural month/year", "";
    SlidingTooLarge = 0x2631, Invalid, false, "sliding value no larger than the interval value", "";
    SlidingTooSmall = 0x2632, Invalid, false, "sliding value can not less than 1% of interval value", "";
    JsonTagOnly = 0x2633, Invalid, false, "Only one tag if there is a json tag", "";
    ResultColumns = 0x2634, Invalid, false, "Query block has incorrect number of result columns",
        "give each SELECT of a UNION the same number of columns, with compatible types";
    IncorrectTimestamp = 0x2635, Invalid, false, "Incorrect TIMESTAMP value", "";
    NegativeOffset = 0x2637, Invalid, false, "soffset/offset can not be less than 0", "write 0 or more";
    SlimitWithoutPartition = 0x2638, Invalid, false, "slimit/soffset only available for PARTITION/GROUP BY query",
        "add PARTITION BY or GROUP BY, or use LIMIT";
    InvalidTopicQuery = 0x2639, Invalid, false, "Invalid topic query",
        "select from one table, using only columns, scalar functions and WHERE";
    DropStableInBatch = 0x263A, Invalid, false, "Cannot drop super table in batch", "drop it in a separate statement";
    FillRange = 0x263B, Invalid, false, "Start(end) time of query range required or time range too large",
        "FILL returns a row for every window: limit the time range with WHERE ts >= .. AND ts < .., or use a longer INTERVAL";
    DuplicateColumn = 0x263C, Invalid, false, "Duplicated column names", "";
    TagsTooLong = 0x263D, Limit, false, "Tags length exceeds max length", "use shorter tags, or make the long ones columns";
    RowTooLong = 0x263E, Limit, false, "Row length exceeds max length", "write fewer or shorter values in one row, or use a BLOB";
    ColumnCount = 0x263F, Invalid, false, "Illegal number of columns", "";
    TooManyColumns = 0x2640, Limit, false, "Too many columns", "use fewer columns, or a second table";
    FirstColumn = 0x2641, Invalid, false, "First column must be timestamp",
        "begin the column list with a TIMESTAMP, the primary key";
    ColumnLength = 0x2642, Invalid, false, "Invalid binary/nchar column length", "";
    TagCount = 0x2643, Invalid, false, "Invalid number of tag columns",
        "a super table needs at least one tag; if there are too many, make some of them columns";
    PermissionDenied = 0x2644, Denied, false, "Permission denied or target object not exist",
        "ask root to grant the privilege; SHOW DATABASES lists the databases you can use";
    CountWindow = 0x2645, Invalid, false, "Size of Count window must exceed 1", "";
    RowTs = 0x2646, Invalid, false, "Invalid _c0 or _rowts expression",
        "select the primary timestamp in the subquery";
    Timeline = 0x2647, Invalid, false, "Invalid timeline function", "";
    InvalidPassword = 0x2648, Invalid, false, "Invalid password", "";
    InvalidAlter = 0x2649, Invalid, false, "Invalid alter table statement", "";
    AlterTimestamp = 0x264A, Invalid, false, "Primary timestamp column cannot be dropped", "drop the table instead";
    AlterLength = 0x264B, Invalid, false, "Only binary/nchar column length could be modified, and the length can only be increased, not decreased", "";
    InvalidTbname = 0x264C, Invalid, false, "Invalid tbname pseudo column",
        "select tbname in the subquery to use it in the outer query";
    InvalidFunction = 0x264D, Invalid, false, "Invalid function name", "";
    CommentTooLong = 0x264E, Limit, false, "Comment too long", "at most 1024 bytes";
    SelectListOnly = 0x264F, Invalid, false, "function(s) only allowed in SELECT list, cannot be mixed with non scalar functions or columns", "";
    WindowSubquery = 0x2650, Invalid, false, "Window query not supported, since no valid timestamp column included in the result of subquery", "";
    NothingLeft = 0x2651, Invalid, false, "No columns can be dropped",
        "a table needs a column besides its timestamp: add another first, or drop the table";
    OnlyTagJson = 0x2652, Invalid, false, "Only tag can be json type", "";
    ValueTooLong = 0x2653, Invalid, false, "Value too long for column/tag", "shorten it or widen the column";
    DeleteWhere = 0x2655, Invalid, false, "The DELETE statement must only have a definite time window range",
        "filter only on a primary timestamp range (ts >= .. AND ts < ..) and on the tags of a super table";
    FillNotAllowed = 0x2657, Invalid, false, "Fill not allowed", "";
    WindowPseudoColumn = 0x2658, Invalid, false, "Window pseudo column invalid", "_wstart, _wend and _wduration require a window clause";
    WindowNotAllowed = 0x2659, Invalid, false, "Window not allowed", "";
    GroupByNotAllowed = 0x265B, Invalid, false, "Group by not allowed", "";
    InterpClause = 0x265D, Invalid, false, "Invalid interp clause", "";
    WindowFunction = 0x265E, Invalid, false, "Not valid function in window", "";
    SingleTable = 0x265F, Invalid, false, "Only support single table", "";
    InvalidSelected = 0x2661, Invalid, false, "Invalid SELECTed expression", "";
    TableInfo = 0x2662, NotFound, false, "Fail to get table info", "";
    DuplicateAlias = 0x2663, Invalid, false, "Not unique table/alias", "give each table an alias of its own";
    JoinInput = 0x2664, Invalid, false, "Join requires valid time series input",
        "a subquery must select a table's timestamp or _wstart; for other joins, run SET sql_dialect = 'standard'";
    TagsPseudoColumn = 0x2665, Invalid, false, "_TAGS only for child/super table", "";
    NoPrimaryTimestamp = 0x2666, Invalid, false, "Subquery does not output primary timestamp column", "";
    InvalidUsage = 0x2667, Invalid, false, "Invalid usage of expr", "";
    SystemTable = 0x2669, Invalid, false, "System table not allowed", "";
    InvalidVarbinary = 0x266A, Invalid, false, "Invalid varbinary value",
        "use \\x followed by an even number of hexadecimal digits, or plain text";
    JsonMisplaced = 0x072D, Invalid, false, "Json not support in this place", "compare a member, such as tag->'key'";
    WindowOffsetUnit = 0x2673, Invalid, false, "Invalid WINDOW_OFFSET unit", "use a unit of fixed length, such as 1d";
    PrimaryTimestampRequired = 0x2674, Invalid, false, "Valid primary timestamp required", "";
    OrderByExpression = 0x2675, Invalid, false, "Invalid expr in order by clause", "";
    KeyPosition = 0x2678, Invalid, false, "primary key column must be second column", "";
    KeyType = 0x2679, Invalid, false, "primary key column must be of type int, uint, bigint, ubigint, and varchar", "";
    KeyChange = 0x267A, Invalid, false, "primary key column can not be added, modified, and dropped",
        "the key is fixed by CREATE TABLE; create a new table and copy the rows";
    KeyNull = 0x267B, Invalid, false, "Primary key column should not be null", "";
    RegexSyntax = 0x2681, Invalid, false, "Syntax error in regular expression", "";
    TrueForNegative = 0x2687, Invalid, false, "True_for duration cannot be negative", "";
    TrueForUnit = 0x2688, Invalid, false, "Cannot use 'year' or 'month' as true_for duration",
        "use a unit of fixed length, such as 30d";
    ColsSelector = 0x268A, Invalid, false, "cols function's first param must be a select function that output a single row",
        "the first argument must be FIRST, LAST, LAST_ROW, MIN, MAX or MODE";
    ColsAlias = 0x268B, Invalid, false, "Invalid using alias for cols function",
        "put each alias inside, as in COLS(MAX(v), ts AS peak_time)";
    InvalidZone = 0x26B2, Invalid, false, "Invalid timezone", "write UTC, or a name such as Asia/Shanghai";
    JoinCondition = 0x2701, Invalid, false, "primary timestamp equal condition is expected in join conditions",
        "join with ON a.ts = b.ts and add other conditions with AND";
    CrossJoin = 0x2702, Unsupported, false, "not support cross join",
        "join on the primary timestamps: ON a.ts = b.ts, or WHERE a.ts = b.ts";
    JoinConditionUnsupported = 0x2703, Unsupported, false, "Not supported join conditions",
        "join with ON a.ts = b.ts and add other conditions with AND";
    FunctionFailed = 0x2800, Invalid, false, "Function internal error", "";
    ParameterCount = 0x2801, Invalid, false, "Invalid number of parameters", "";
    ParameterType = 0x2802, Invalid, false, "Invalid parameter data type", "convert the value with CAST";
    ParameterValue = 0x2803, Invalid, false, "Invalid parameter value", "";
    DuplicateTimestamps = 0x2805, Invalid, false, "Duplicate timestamps not allowed in function", "use PARTITION BY tbname";
    WrongTimestamp = 0x2807, Invalid, false, "Func to_timestamp failed for wrong timestamp", "";
    TimestampFormat = 0x2808, Invalid, false, "Func to_timestamp failed for unsupported timestamp format",
        "DDD (day of the year) cannot be parsed; use MM and DD";
    UnitInvalid = 0x280A, Invalid, false, "Invalid timzone format", "";
    UnitTooSmall = 0x280B, Invalid, false, "Time unit is too small", "";
    ParameterRange = 0x2811, Invalid, false, "Invalid parameter range", "";
    ParameterColumn = 0x2814, Invalid, false, "Parameter should have column", "";
    // lines
    LinePrecision = 0x3001, Invalid, false, "Invalid timestamp precision type", "use the precision h, m, s, ms, us or ns";
    LineFormat = 0x3002, Invalid, false, "Invalid data format", "";
    LineType = 0x3004, Invalid, false, "Not the same type as before", "";
    LineKey = 0x3006, Unsupported, false, "Can not insert data into table with primary key",
        "line protocol cannot write a composite primary key; use INSERT or the columnar writer";
    // consumers
    InvalidMessage = 0x4000, Invalid, false, "Invalid message", "";
    ConsumerMismatch = 0x4001, State, true, "Consumer mismatch", "the vgroup was reassigned to another consumer";
    ConsumerClosed = 0x4002, State, false, "Consumer closed", "create a new consumer";
    ConsumerError = 0x4003, Internal, false, "Consumer error, to see log", "";
    TopicLimit = 0x4004, Limit, false, "Topic num out of range", "drop a topic or raise tmqMaxTopicNum";
    GroupLimit = 0x4005, Limit, false, "Group num out of range", "drop an unused consumer group of the topic";
    SnapshotMode = 0x4006, State, false, "Can not operate in snapshot mode",
        "poll and commit messages until the snapshot ends";
    OffsetOutOfRange = 0x4007, Invalid, false, "Offset out of range", "assignment() returns the valid range";
    SnapshotUnfinished = 0x6F60, State, false, "the consumer group is in the middle of a snapshot",
        "set experimental.snapshot.enable to true to finish it, or use another group";
    VgroupNotAssigned = 0x4008, State, false, "VgId does not belong to this consumer", "assignment() lists the assigned vgroups";
    TopicNotAssigned = 0x4009, State, false, "Topic does not belong to this consumer", "subscription() lists the subscribed topics";
    NeedAssignment = 0x4010, State, false, "Assignment or poll interface need to be called first",
        "call poll() or assignment() first";
    NoCommitted = 0x4011, State, false, "No committed info", "";
    ReplayVgroups = 0x4013, Invalid, false, "Replay need only one vgroup if subscribe super table",
        "upgrade the server, or create the topic on one child table";
    ReplayKind = 0x4014, Invalid, false, "Replay is disabled if subscribe db or stable",
        "use a topic that is defined with AS SELECT";
    SubscribeFirst = 0x4017, State, false, "Invalid status, please subscribe topic first", "";
    FetchTimeout = 0x401A, State, true, "fetch timeout", "poll again";
    // cluster
    DnodeNotExist = 0x0331, NotFound, false, "Dnode does not exist", "SHOW DNODES lists them";
    NotEnoughDnodes = 0x0334, Limit, false, "Out of dnodes", "add nodes with tidemark serve --join, or use REPLICA 1";
    MnodeExists = 0x03A0, Exists, false, "Mnode already exists", "SHOW MNODES lists them";
    MnodeNotExist = 0x03A1, NotFound, false, "Mnode not there", "SHOW MNODES lists them";
    DnodeOffline = 0x0408, Unavailable, true, "Dnode is offline", "start the node; SHOW DNODES shows which are offline";
    OutcomeUnknown = 0x0903, Unavailable, true, "the leader was lost before it answered",
        "the request may have been applied; `tidemark manual errors` lists what is safe to retry";
    NotLeader = 0x090C, Unavailable, true, "no leader is available",
        "try again; a majority of the replicas must be running and connected, and have disk space (SHOW DNODES)";
    RedistributeDnodes = 0x2656, Invalid, false, "The REDISTRIBUTE VGROUP statement only support 1 to 3 dnodes", "";
    ClusterMismatch = 0x6F30, Denied, false, "node does not belong to this cluster",
        "give every node the same cluster secret, and join with an empty data directory";
    StreamFenced = 0x6F5F, Unavailable, true, "the stream has been paused, dropped or taken over by another node",
        "SHOW STREAMS shows its status";
    VgroupSplit = 0x6F31, Unavailable, true, "the vgroup has been split", "try again";
    InvalidPlacement = 0x6F32, Invalid, false, "invalid placement", "SHOW VGROUPS and SHOW DNODES show the current placement";
    ClockUncertain = 0x6F33, State, false, "a clock is or was wrong", "SHOW CLOCKS shows the clock of each node; see `tidemark manual clocks`";
    ExpiryPaused = 0x6F34, State, false, "deletion by age is paused because the clock is in doubt",
        "see SHOW CLOCKS; correct the clock, or run CONFIRM CLOCK if it is right";
    UpgradeNotFinalized = 0x6F35, State, false, "finalize the upgrade first",
        "upgrade every node, then run FINALIZE UPGRADE; see `tidemark manual upgrading`";
    // integrations
    NoExecutor = 0x7101, Unavailable, true, "no executor answered", "start one with tidemark serve --roles executor";
    IntegrationConfig = 0x7102, Invalid, false, "invalid integration configuration", "`tidemark manual integrations` links to each sink's keys";
    ConnectionCheck = 0x7103, Unavailable, false, "connection check failed", "check the address and the credentials";
    IntegrationExists = 0x7104, Exists, false, "integration already exists", "choose another name, or use ALTER INTEGRATION";
    IntegrationNotExist = 0x7105, NotFound, false, "integration does not exist", "SHOW INTEGRATIONS lists them";
    IntegrationType = 0x7106, Invalid, false, "the type of an integration cannot be changed", "create another integration";
    IntegrationDisabled = 0x7107, State, false, "integration is disabled", "run ENABLE INTEGRATION";
    IntegrationLimit = 0x7108, Limit, false, "too many integrations", "drop one, or raise executor.integrations.limit";
    TemplateField = 0x7109, Invalid, false, "template field is missing", "correct the template, or set templateMissing to empty";
    PayloadFormat = 0x710A, Invalid, false, "payload cannot be parsed", "set sendBinaryOnParseFailure, or change payloadContentType";
    BacklogLost = 0x710B, State, false, "WAL retention has deleted undelivered rows", "raise WAL_UNREAD_PERIOD of the database";
    DeliveryFailed = 0x710C, Unavailable, true, "the sink did not accept the message", "check the sink";
    DeadLettersDropped = 0x711F, State, false, "the oldest dead letters were deleted to keep the size limit", "retry dead letters sooner, or raise executor.integrations.dead_letters_max_bytes";
    ChainFile = 0x7120, Invalid, false, "malformed rule chain file", "`tidemark manual rule-chains` describes the files";
    NodeUnsupported = 0x7121, Invalid, false, "rule node type is not supported", "remove or replace it, or import it as a stub with --unsupported stub";
    NodeConfig = 0x7122, Invalid, false, "invalid rule node configuration", "`tidemark manual rule-nodes` lists the keys";
    ScriptSyntax = 0x7123, Invalid, false, "script does not compile", "`tidemark manual rule-scripts` describes the languages";
    ScriptFailed = 0x7124, Invalid, false, "script failed", "try it with tidemark chain test-script";
    ChainLoop = 0x7125, Invalid, false, "rule chains call each other in a loop",
        "remove one of the nodes that call another chain";
    TooManyNodes = 0x7126, Limit, false, "message passed too many rule nodes", "remove the loop, or raise executor.rules.max_node_executions";
    RuleNotExist = 0x7127, NotFound, false, "queue or rule chain does not exist", "SHOW QUEUES and SHOW RULE CHAINS list them";
    RuleExists = 0x7128, Exists, false, "queue or rule chain already exists or is in use", "SHOW QUEUES and SHOW RULE CHAINS list them";
    ManagedGroup = 0x7129, Denied, false, "the consumer group belongs to an integration or a queue", "use another group";
    QueueConfig = 0x712A, Invalid, false, "invalid queue configuration", "`tidemark manual queues` lists the properties";
    NodeFailed = 0x712B, Invalid, false, "rule node cannot process the message", "connect its Failure relation, or filter such messages out before it";
    RuleLimit = 0x712C, Limit, false, "rule engine limit reached", "`tidemark manual rule-chains` lists the limits";
    PackTimeout = 0x712D, Unavailable, true, "message was not processed in time", "check the node, or raise the queue's packProcessingTimeout";
    AlarmNotExist = 0x712E, NotFound, false, "alarm does not exist", "SHOW ALARMS lists them";
    DeviceUnreachable = 0x712F, Unavailable, false, "the device did not answer the RPC", "check that it is connected and subscribed to v1/devices/me/rpc/request/+";
    MqttDenied = 0x7140, Denied, false, "MQTT client is not authorized", "check its token, or run GRANT MQTT";
    MqttTopic = 0x7141, Invalid, false, "invalid MQTT topic or filter", "`tidemark manual mqtt` has the rules";
    MqttPayload = 0x7142, Invalid, false, "malformed MQTT payload", "`tidemark manual mqtt-storing` lists the payload formats";
    MqttTooLarge = 0x7143, Limit, false, "MQTT message is too large", "`tidemark manual mqtt` lists the limits";
    MqttExists = 0x7144, Exists, false, "MQTT device, token or mapping already exists", "choose another, or drop it first";
    MqttNotExist = 0x7145, NotFound, false, "MQTT device or mapping does not exist", "SHOW MQTT DEVICES and SHOW MQTT MAPPINGS list them";
    MqttDefinition = 0x7146, Invalid, false, "invalid MQTT device or mapping", "`tidemark manual mqtt` and `tidemark manual mqtt-storing` have the syntax";
    MqttLimit = 0x7147, Limit, false, "MQTT limit reached", "`tidemark manual mqtt` lists the limits";
    MqttTakenOver = 0x7148, State, false, "another connection has taken over the MQTT session", "give each client its own client id";
    KafkaMappingExists = 0x7160, Exists, false, "Kafka mapping already exists", "choose another name, or drop it first";
    KafkaMappingNotExist = 0x7161, NotFound, false, "Kafka mapping does not exist", "SHOW KAFKA MAPPINGS lists them";
    KafkaMappingInvalid = 0x7162, Invalid, false, "invalid Kafka mapping", "`tidemark manual kafka` has the syntax";
    DocumentExists = 0x7170, Exists, false, "dashboard or saved query already exists", "choose another name";
    DocumentNotExist = 0x7171, NotFound, false, "dashboard or saved query does not exist", "it may have been renamed or deleted";
    DocumentInvalid = 0x7172, Invalid, false, "invalid dashboard or saved query", "`tidemark manual dashboards` lists the limits";
    DocumentChanged = 0x7173, State, false, "dashboard or saved query has changed since it was read",
        "nothing was stored: open it again and repeat the change";
    ContinuousQueryExists = 0x7190, Exists, false, "continuous query already exists",
        "its statement differs from this one: run DROP CONTINUOUS QUERY first, or choose another name";
    ContinuousQueryLimit = 0x7191, Limit, false, "no room for the continuous query", "drop those that are no longer used";
    BlockRolledBack = 0x71A0, State, false, "another node has rolled the transaction back, because this node was out of contact",
        "run ROLLBACK, and repeat the transaction";
    // ours
    Io = 0x6F00, Unavailable, true, "input/output error", "check the file, its permissions and the disk";
    Damaged = 0x6F01, Damaged, false, "stored data is damaged", "run tidemark wal verify to locate the damage";
    NewerFormat = 0x6F02, Damaged, false, "written by a newer version", "start the version that wrote it, or a later one";
    DataDirLocked = 0x6F03, Busy, true, "data directory is in use", "stop the other server or choose another --data-dir";
    Overloaded = 0x6F04, Busy, true, "too many requests in flight", "try again in a moment";
    Internal = 0x6F05, Internal, false, "internal error", "please report it with the server's log";
    BadRequest = 0x6F06, Invalid, false, "malformed request", "";
    CsvCell = 0x6F07, Invalid, false, "cell does not fit its column",
        "fix the cell, import into a table with a suitable column type, or skip such lines with --on-error skip";
    InsecureListen = 0x6F08, Denied, false, "refusing to listen beyond loopback with the default password",
        "change root's password or pass --insecure";
    InvalidConfig = 0x6F09, Invalid, false, "invalid configuration", "tidemark serve --print-config shows the effective settings";
    RequestTooLarge = 0x6F0A, Limit, false, "request too large", "send smaller batches";
    RequestTimeout = 0x6F0B, Unavailable, true, "the request arrived too slowly", "nothing was executed: send it again, or raise http_timeout_ms";
    ForeignOrigin = 0x6F0C, Denied, false, "request from another origin", "add the page's origin to http_allowed_origins if you trust it";
    ColdStoreUnavailable = 0x6F0D, Unavailable, true, "the cold store is unavailable",
        "check the table [tiering] of the configuration, the credentials and the network; information_schema.ins_tiering has the last error";
    ColdObjectLost = 0x6F0E, State, false, "an object in the cold store is lost",
        "restore it, wait for its repair from another replica, or discard its rows with DROP DAMAGED FILE";
    TieringNotConfigured = 0x6F0F, State, false, "tiering is not configured",
        "add the table [tiering] to the configuration of every node, and restart them";
    LossyTypeChange = 0x6F80, Invalid, false, "stored values do not fit the new type", "change the column to VARCHAR, which keeps every value";
    TypeChanged = 0x6F81, Busy, true, "the type of a column has changed", "run the statement again, or prepare it again";
    RowsCollide = 0x6F1F, Invalid, false, "most rows would overwrite each other",
        "turn the columns that identify a device into tags";
}

impl Code {
    /// The code with this number.
    #[must_use]
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.iter().copied().find(|c| c.number() == number)
    }
}

impl Serialize for Code {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.number().serialize(serializer)
    }
}

/// A number that only a later release knows becomes [`Code::Internal`].
impl<'de> Deserialize<'de> for Code {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::from_number(u16::deserialize(deserializer)?).unwrap_or(Self::Internal))
    }
}

/// A place in a text: line and column from 1, columns in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// Line.
    pub line: u32,
    /// Column.
    pub column: u32,
}

impl Place {
    /// The place of the byte `offset` of `text`. Lines end with LF, CRLF or CR.
    #[must_use]
    pub fn of(text: &str, offset: usize) -> Self {
        let before = text.get(..offset).unwrap_or(text);
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        // The parser calls this for the text between any two names. Without an early exit, the check is vectorized.
        if before.bytes().fold(true, |all, byte| all & matches!(byte, b' '..=b'~')) {
            return Self { line: 1, column: count(before.len()).saturating_add(1) };
        }
        let line_start = before.rfind(['\n', '\r']).map_or(0, |at| at + 1);
        let line_ends = before.bytes().filter(|b| matches!(b, b'\n' | b'\r')).count();
        let line = count(line_ends - before.matches("\r\n").count()).saturating_add(1);
        let column = count(before.get(line_start..).unwrap_or_default().chars().count()).saturating_add(1);
        Self { line, column }
    }

    /// Converts a place in a substring that begins at `start` to a place in the whole text.
    #[must_use]
    pub const fn in_whole(self, start: Self) -> Self {
        let column = if self.line == 1 {
            start.column.saturating_add(self.column).saturating_sub(1)
        } else {
            self.column
        };
        Self { line: start.line.saturating_add(self.line).saturating_sub(1), column }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// A user-facing error. Message, location, hint and cause are each [truncated](truncate::message) on their
/// own, so input of any length may be quoted in one without displacing the others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Error {
    code: Code,
    text: String,
    /// Where in the statement.
    place: Option<Place>,
    /// Where the statement stands, in place of `place`.
    location: Option<String>,
    hint: Option<String>,
    leader: Option<DnodeId>,
    #[serde(skip)]
    source: Option<Arc<dyn StdError + Send + Sync>>,
}

/// A result with [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// The code's own message and nothing else.
    #[must_use]
    pub fn of(code: Code) -> Self {
        Self {
            code,
            text: code.message().to_owned(),
            place: None,
            location: None,
            hint: None,
            leader: None,
            source: None,
        }
    }

    /// The code's message with `detail` behind a colon: `Invalid column name: v2`.
    #[must_use]
    pub fn with(code: Code, detail: impl fmt::Display) -> Self {
        Self::text(code, format!("{}: {detail}", code.message()))
    }

    /// An error with a custom message.
    #[must_use]
    pub fn text(code: Code, text: impl Into<String>) -> Self {
        Self::relayed(code, &truncate::message(text.into()))
    }

    /// The finished [`message`](Self::message) of another error, such as a server's. Its list of names stays whole.
    #[must_use]
    pub fn relayed(code: Code, message: &str) -> Self {
        let text = truncate::middle(message, MESSAGE_BYTES_MAX);
        Self { code, text, place: None, location: None, hint: None, leader: None, source: None }
    }

    /// Appends context to the message, as `name=value` pairs.
    #[must_use]
    pub fn about(self, what: impl fmt::Display) -> Self {
        self.append(&truncate::message(what.to_string()))
    }

    /// Appends a list of names to the message. No name is cut; those beyond 4 KiB are counted.
    #[must_use]
    pub fn naming<'a>(self, names: impl IntoIterator<Item = &'a str>) -> Self {
        let (mut list, mut omitted) = (String::new(), 0_usize);
        for name in names {
            if omitted > 0 || list.len() + name.len() > NAMES_BYTES_MAX {
                omitted += 1;
            } else {
                list.extend([if list.is_empty() { "" } else { ", " }, name]);
            }
        }
        match omitted {
            0 if list.is_empty() => self,
            0 => self.append(&list),
            _ => self.append(&format!("{list} and {omitted} more")),
        }
    }

    fn append(mut self, what: &str) -> Self {
        let separator = if self.text == self.code.message() { ": " } else { " " };
        self.text = truncate::middle(&format!("{}{separator}{what}", self.text), MESSAGE_BYTES_MAX);
        self
    }

    /// Sets the place in the statement.
    #[must_use]
    pub const fn at(mut self, place: Place) -> Self {
        self.place = Some(place);
        self
    }

    /// Sets a location, such as a file and line, to display instead of the place from [`at`](Self::at).
    #[must_use]
    pub fn located(mut self, location: impl Into<String>) -> Self {
        self.location = Some(truncate::message(location.into()));
        self
    }

    /// Replaces the code's default hint.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(truncate::message(hint.into()));
        self
    }

    /// Sets the place in the statement unless one is already set.
    #[must_use]
    pub const fn or_at(mut self, place: Option<Place>) -> Self {
        if self.place.is_none() {
            self.place = place;
        }
        self
    }

    /// Replaces or removes the place, for an error that arose in a text other than the statement.
    #[must_use]
    pub const fn with_place(mut self, place: Option<Place>) -> Self {
        self.place = place;
        self
    }

    /// Suggests a name from `known` that differs from `name` only in case, if there is one.
    #[must_use]
    pub fn hint_case<'a>(self, name: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        let meant = known.into_iter().find(|known| *known != name && known.eq_ignore_ascii_case(name));
        match meant {
            Some(meant) => {
                let meant = crate::quote_name(meant);
                self.hint(format!("did you mean {meant}? Names keep their case only in backticks"))
            }
            None => self,
        }
    }

    /// Adds the cause. Running out of file descriptors gets its hint here, since any I/O call can report it.
    #[must_use]
    pub fn caused_by(mut self, source: impl StdError + Send + Sync + 'static) -> Self {
        let chain =
            || std::iter::successors(Some::<&(dyn StdError + 'static)>(&source), |&cause| cause.source());
        if chain().filter_map(|cause| cause.downcast_ref()).any(is_out_of_descriptors) {
            self = self.hint("too many open files: close connections or raise the limit (ulimit -n, LimitNOFILE), then try again");
        }
        self.source = Some(if chain().any(|cause| cause.to_string().len() > truncate::TEXT_BYTES_MAX) {
            Box::<dyn StdError + Send + Sync>::from(truncate::message(source.to_string())).into()
        } else {
            Arc::new(source)
        });
        self
    }

    /// An internal error, which indicates a bug in Tidemark.
    #[must_use]
    pub fn internal(detail: impl fmt::Display) -> Self {
        Self::with(Code::Internal, detail)
    }

    /// "not supported" that names the construct.
    #[must_use]
    pub fn not_supported(construct: impl fmt::Display) -> Self {
        Self::with(Code::NotSupported, construct)
    }

    /// This node does not lead the Raft group `group`, so the request was not applied.
    #[must_use]
    pub fn not_leader(group: u32, leader: Option<DnodeId>) -> Self {
        let error = match group {
            1 => Self::with(Code::NotLeader, "mnode"),
            _ => Self::with(Code::NotLeader, format_args!("vgroup={group}")),
        };
        Self { leader, ..error }
    }

    /// For a request that has already changed something. [`Code::NotLeader`] promises that nothing was applied, and
    /// clients retry it blindly, so it becomes [`Code::OutcomeUnknown`].
    #[must_use]
    pub fn after_partial_write(self) -> Self {
        if self.code == Code::NotLeader {
            Self { code: Code::OutcomeUnknown, leader: None, ..self }
        } else {
            self
        }
    }

    /// Where to retry after [`Self::not_leader`], if the node knew.
    #[must_use]
    pub const fn leader(&self) -> Option<DnodeId> {
        self.leader
    }

    /// The code.
    #[must_use]
    pub const fn code(&self) -> Code {
        self.code
    }

    /// What failed and where, without the code and hint.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.text
    }

    /// The place in the statement, if known.
    #[must_use]
    pub const fn place(&self) -> Option<Place> {
        self.place
    }

    /// A hint on how to fix the error; may be empty.
    #[must_use]
    pub fn help(&self) -> &str {
        self.hint.as_deref().unwrap_or_else(|| self.code.help())
    }

    /// Whether the same request may succeed later.
    #[must_use]
    pub const fn may_retry(&self) -> bool {
        self.code.may_retry()
    }
}

impl fmt::Display for Error {
    /// `error[0x2603]: message; location; hint`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error[{:#06x}]: {}", self.code.number(), self.text)?;
        match (&self.location, self.place) {
            (Some(location), _) => write!(f, "; {location}")?,
            (None, Some(place)) => write!(f, "; at {place}")?,
            (None, None) => {}
        }
        if !self.help().is_empty() {
            write!(f, "; {}", self.help())?;
        }
        Ok(())
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.source.as_deref().map(|source| source as _)
    }
}

/// Whether the process or the system has reached its limit on open files.
#[must_use]
pub fn is_out_of_descriptors(error: &std::io::Error) -> bool {
    // The same on Linux, macOS and the BSDs. `std` has no stable `ErrorKind` for them.
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    cfg!(unix) && matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_manual_lists_every_code_and_no_other() {
        let manual =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/errors.md")).unwrap();
        let rows = manual.lines().filter_map(|line| line.strip_prefix("| `0x")?.split_once('`'));
        let listed: Vec<_> = rows.map(|(number, _)| u16::from_str_radix(number, 16).unwrap()).collect();
        for code in Code::ALL {
            let rows = listed.iter().filter(|number| **number == code.number()).count();
            assert_eq!(
                rows,
                1,
                "docs/errors.md needs one row for {:#06x}, {}",
                code.number(),
                code.message()
            );
        }
        assert_eq!(listed.iter().find(|number| Code::from_number(**number).is_none()), None);
    }

    #[test]
    fn numbers_are_unique() {
        let numbers: BTreeSet<u16> = Code::ALL.iter().map(|c| c.number()).collect();
        assert_eq!(numbers.len(), Code::ALL.len());
        assert_eq!(Code::from_number(0x2603), Some(Code::TableNotExist));
        assert_eq!(Code::from_number(0), None);
    }

    #[test]
    fn an_error_keeps_its_text_and_leader_between_nodes() {
        let sent = Error::not_leader(7, Some(DnodeId(2))).at(Place { line: 1, column: 3 }).hint("wait");
        let received: Error = postcard::from_bytes(&postcard::to_vec(&sent).unwrap()).unwrap();
        assert_eq!((received.to_string(), received.leader()), (sent.to_string(), Some(DnodeId(2))));
    }

    #[test]
    fn reads_as_scripts_expect() {
        let error = Error::with(Code::TableNotExist, "zz");
        assert_eq!(error.to_string(), "error[0x2603]: Table does not exist: zz; SHOW TABLES lists them");
        let error = Error::of(Code::IncompleteSql);
        assert_eq!(error.to_string(), "error[0x2601]: Incomplete SQL statement");
        let error = error.at(Place { line: 2, column: 5 }).hint("go on");
        assert_eq!(error.to_string(), "error[0x2601]: Incomplete SQL statement; at line 2, column 5; go on");
        let error = error.located("in a.sql");
        assert_eq!(error.to_string(), "error[0x2601]: Incomplete SQL statement; in a.sql; go on");
    }

    #[test]
    fn a_place_in_a_part_is_a_place_in_the_whole() {
        let whole = "one;\n  zwei größer\n drei";
        let start = Place::of(whole, 7);
        assert_eq!(start, Place { line: 2, column: 3 });
        let part = whole.get(7..).unwrap();
        for offset in [0, 5, 9, part.len() - 4, part.len()] {
            assert_eq!(Place::of(part, offset).in_whole(start), Place::of(whole, 7 + offset), "{offset}");
        }
    }

    #[test]
    fn long_input_is_truncated_in_every_part_and_place_and_remedy_survive() {
        let long = "x".repeat(100_000);
        let error = Error::with(Code::Syntax, &long)
            .about(format!("value={long} column=v"))
            .located(format!("at {long}, line 3"))
            .hint(format!("write {long} in quotes"))
            .caused_by(std::io::Error::other(long));
        let text = error.to_string();
        assert!(text.len() < 1_024 && error.source().unwrap().to_string().len() < 1_024);
        assert!(
            text.contains("column=v; at x") && text.contains("line 3; write") && text.ends_with("in quotes")
        );
    }

    #[test]
    fn names_are_listed_whole_or_counted() {
        let names: Vec<_> = (0..30).map(|n| format!("{n:0192}")).collect();
        let error = Error::of(Code::TopicMustDrop).naming(names.iter().map(String::as_str));
        assert_eq!(
            error.message(),
            format!("Topic must be dropped first: {} and 9 more", names[..21].join(", "))
        );
    }

    #[test]
    fn running_out_of_descriptors_names_the_limit() {
        let error = |errno| Error::of(Code::Io).caused_by(std::io::Error::from_raw_os_error(errno));
        assert!(error(24).help().contains("ulimit -n"));
        assert_eq!(error(5).help(), Code::Io.help());
    }

    #[test]
    fn every_kind_of_line_end_counts_once() {
        assert_eq!(Place::of("a\nb\r\nc\rde", 8), Place { line: 4, column: 2 });
    }

    #[test]
    fn columns_count_characters() {
        for text in ["a ~", "a\tb", "é电b"] {
            assert_eq!(Place::of(text, text.len()), Place { line: 1, column: 4 }, "{text}");
        }
    }
}
