//! Owners come from a directory service, and one that a machine does not know is neither confused nor lost.

use gabion_tests::mount::Mount;

use super::{has_servers, on_machine, small_cluster};

/// Runs `script` in a mount that belongs to the machine, and so uses its accounts. `owner PATH` prints what the cluster stores.
fn run(script: &str) {
    let cluster = small_cluster();
    let prologue = r#"start_ldap; enter_own_mount; chmod 777 .
        owner() { gabion stat "/$1" | awk '$1 == "owner" { print $2 }'; }"#;
    on_machine(&Mount::start(&cluster, &[]), "", &format!("{prologue}\n{script}"))
        .run()
        .ok();
}

#[test]
fn an_unknown_owner_is_nobody_else_and_is_never_lost() {
    if !has_servers() {
        return;
    }
    run(r#"
        echo text > f; chmod 600 f; gabion chown newcomer:elsewhere /f
        gabion xattr set /f gabion.acl u::rw,u:stranger:rw,g::,o::
        fails '' getent passwd $(stat -c %u f); fails denied as nobody cat f
        cp -a f copy; sed -i s/t/T/ f; setfacl -m u:lisa:r f
        [ "$(owner f) $(owner copy)" = 'newcomer:elsewhere newcomer:elsewhere' ]
        [ $(gabion xattr get /f gabion.acl) = user::rw-,user:lisa:r--,user:stranger:rw-,group::---,mask::rw-,other::--- ]
        fails 'Invalid argument' chown 2100000000 f

        add_ldap_user newcomer 6002; soon '[ $(stat -c %u f) = 6002 ]'
        as newcomer cat f; as newcomer touch own; [ $(owner own) = newcomer:users ]
    "#);
}

#[test]
fn a_hung_directory_service_does_not_hang_the_mount() {
    if !has_servers() {
        return;
    }
    run(r#"
        mkdir shared many; chmod 700 shared; setfacl -m g:ldap-lab:rwx shared; as lisa touch shared/f; [ $(owner shared/f) = lisa:users ]
        for n in {10..29}; do add_ldap_user user$n 61$n; touch many/$n; gabion chown -q user$n /many/$n; done
        echo text > open; gabion xattr set /open gabion.acl u::rw,u:user10:-,g::r,o::r
        kill -STOP $(cat /run/slapd.pid)
        fails denied as_number 6110 100 timeout 40 cat open
        # The C library would wait for a minute for each name.
        timeout 40 ls -ln many > $L/listed; fails '' grep ' 61[12][0-9] ' $L/listed
        as_number 6001 6000 timeout 40 touch shared/g; [[ $(owner shared/g) = lisa:* ]]
        timeout 40 chown +5001 many/10; [ $(owner many/10) = ann:root ]
        kill -CONT $(cat /run/slapd.pid)
        soon '[ $(stat -c %u many/29) = 6129 ]'; soon 'as lisa cat open'; fails denied as user10 cat open
    "#);
}
