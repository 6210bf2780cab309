# The portal of LemonLDAP::NG, with the guide's groups in its demo directory. There, a person's password is their name.
use strict;
use warnings;
use Lemonldap::NG::Portal::Main;
use Lemonldap::NG::Portal::UserDB::Demo;
use Plack::Builder;

%Lemonldap::NG::Portal::UserDB::Demo::demoAccounts =
  map { $_ => { uid => $_, cn => ucfirst, mail => "$_\@my.internal" } } qw(ada lena mia sam hedy fin olga guest newcomer);

# The portal sends one group as a string, several as a list, and no claim for none.
%Lemonldap::NG::Portal::UserDB::Demo::demoGroups = (
    'team-web'         => [qw(ada lena)],
    'lead-web'         => [qw(lena)],
    'team-mobile'      => [qw(mia sam)],
    'team-agents'      => [qw(hedy)],
    'head-of-research' => [qw(hedy)],
    'finance'          => [qw(fin olga)],
    'llm-operators'    => [qw(olga)],
    'visitors'         => [qw(guest)],
);

builder {
    enable 'Static', root => '/usr/share/lemonldap-ng/portal/htdocs', path => qr{^/static/};
    enable 'Static', root => '/usr/share', path => qr{^/javascript/};
    Lemonldap::NG::Portal::Main->run( { logger => 'Lemonldap::NG::Common::Logger::Std' } );
};
